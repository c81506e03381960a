/**
 * Commits a server's writes to etcd, one transaction at a time.
 *
 * Writes that arrive during a commit share the next one, up to the limits of a transaction. Writes that a lost claim
 * left undone are committed under the next claim. An outcome is unknown only if another server claimed the slot in
 * between, and no idempotency key tells.
 */
import { type Clock, within } from '../../../common/runtime/clock.ts';
import { TimeoutQueue } from '../../../common/runtime/timeout-queue.ts';
import { ApiError } from '../api-error.ts';
import type { Counted, Idempotency, Increment, StoreLimits } from '../store.ts';
import { Admission, Answers } from './answers.ts';
import { Claim, CLAIM_RESULTS, type Outcome } from './claim.ts';
import type { Endpoints } from './endpoints.ts';
import { HEALTH_PATIENCE_MS } from './etcd-health.ts';
import { EtcdError, isIndefinite, type OperationResult, type Txn } from './etcd.ts';
import { groupOf, MAX_COUNTERS_AT_ONCE, type Plan, plan, tooManyAtOnce, txnOf } from './groups.ts';
import { corrected } from './idempotency-record.ts';
import type { Keyspace } from './keys.ts';
import { CreatedCounters, type Known, KnownCounters, SoleWriter } from './knowledge.ts';
import { RecordLeases } from './record-leases.ts';
import type { Slots } from './slots.ts';
import { hasIdempotencyKey, PATIENCE_MS, rejectWith, Task, unavailable, unknownOutcome } from './task.ts';

interface CommitsOptions {
  readonly endpoints: Endpoints;
  readonly keys: Keyspace;
  readonly slots: Slots;
  readonly limits: StoreLimits;
  readonly clock: Clock;
  /** Runs a task after all received requests have been handled. */
  readonly afterThisTurn: (task: () => void) => void;
  readonly observer: CommitObserver;
}

const MAX_UNANSWERED = 20_000;
/** Attempts to claim a slot pause as long as after this many failures. */
const CLAIM_PAUSE = 5;

export class Commits {
  readonly #options: CommitsOptions;
  readonly #known: KnownCounters;
  readonly #soleWriter = new SoleWriter();
  readonly #recordLeases: RecordLeases;
  readonly #answers: Answers;
  readonly #admission: Admission;
  /** All unanswered tasks, whether they wait for a commit or are in one. */
  readonly #unanswered: TimeoutQueue<Task>;
  /** The tasks that wait for a commit, oldest first. */
  #waiting: Task[] = [];
  #claim: Claim | undefined;
  readonly #created: CreatedCounters;
  #revision = 0;
  #isRunning = false;
  #isClosed = false;
  readonly #onIdle: (() => void)[] = [];

  constructor(options: CommitsOptions) {
    const { endpoints, keys, clock, limits } = options;
    this.#options = options;
    this.#known = new KnownCounters(endpoints, keys);
    this.#created = new CreatedCounters(endpoints, keys);
    this.#recordLeases = new RecordLeases(endpoints, clock, limits);
    this.#unanswered = new TimeoutQueue(clock, PATIENCE_MS, (task) => task.expire());
    const onAnswered = (task: Task): void => void this.#unanswered.delete(task.ticket);
    const recordLeases = this.#recordLeases;
    this.#answers = new Answers({ endpoints, keys, clock, recordLeases, onAnswered });
    this.#admission = new Admission({ endpoints, keys, recordLeases, answers: this.#answers });
  }

  /** The number of counters; if etcd does not respond in time, as last seen by this server. */
  counters(): Promise<number> {
    const { clock } = this.#options;
    return within(clock, HEALTH_PATIENCE_MS, this.#created.count(clock.nowMs()), () => this.#created.all);
  }

  /** The number of this server's idempotency records that may still be in their window. */
  get idempotencyRecords(): number {
    return this.#recordLeases.records;
  }

  /** The number of unanswered requests. */
  get unanswered(): number {
    return this.#unanswered.size;
  }

  /** The revision of the latest commit. */
  get revision(): number {
    return this.#revision;
  }

  /** Implements `Store.increment`. */
  increment(increments: readonly Increment[], idempotency: Idempotency | undefined): Promise<Counted> {
    const task = new Task(increments, idempotency);
    if (task.counters.length > MAX_COUNTERS_AT_ONCE) task.reject(tooManyAtOnce(task.counters.length));
    else this.#add(task);
    return task.done;
  }

  /** Implements `Store.raiseTo`, by incrementing this server's total. */
  async raiseTo(key: string, lowerBound: number): Promise<number> {
    const task = new Task([{ key, amount: 0 }], undefined, lowerBound);
    this.#add(task);
    const { values } = await task.done;
    return values[0] ?? lowerBound;
  }

  /** Claims a slot if this server holds none, and commits the waiting tasks. */
  wake(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    const { afterThisTurn, observer } = this.#options;
    afterThisTurn(() => void this.#run().catch((error: unknown) => observer.failed(error)));
  }

  /** Accepts no more tasks. Resolves when all are answered, or after PATIENCE_MS. */
  async close(): Promise<void> {
    this.#isClosed = true;
    if (!this.#isRunning) return;
    const idle = new Promise<void>((resolve) => void this.#onIdle.push(resolve));
    await within(this.#options.clock, PATIENCE_MS, idle, () => {});
  }

  #add(task: Task): void {
    if (this.#isClosed) task.reject(unavailable('the server is stopping'));
    else if (this.#unanswered.size >= MAX_UNANSWERED) {
      task.reject(new ApiError('too_many_requests', 'too many requests wait for etcd; try again later'));
    } else {
      this.#waiting.push(task);
      task.ticket = this.#unanswered.add(task);
      this.wake();
    }
  }

  async #run(): Promise<void> {
    for (;;) {
      const claim = await this.#heldClaim();
      this.#waiting = this.#waiting.filter(({ isAnswered }) => !isAnswered);
      const [first] = this.#waiting;
      if (first === undefined || claim === undefined) break;
      await this.#commit(first, claim);
    }
    this.#isRunning = false;
    for (const onIdle of this.#onIdle.splice(0)) onIdle();
  }

  /** Commits the first task, together with others unless it is guarded. */
  async #commit(first: Task, claim: Claim): Promise<void> {
    const { observer } = this.#options;
    const tasks = new Set(first.isGuarded ? [first] : groupOf(this.#waiting));
    const rest = this.#waiting.filter((task) => !tasks.has(task));
    this.#waiting = [];
    try {
      await this.#commitGroup([...tasks], claim);
    } catch (error) {
      if (error instanceof EtcdError && error.code === 'not_found') this.#recordLeases.drop();
      else {
        observer.commitFailed(error);
        const failed = [...tasks].filter((task) => !task.isBeingAnswered && !task.isAnswered);
        await this.#admission.fail(failed, error, this.#options.clock.nowMs() + PATIENCE_MS);
      }
    }
    for (const task of tasks) if (task.isAnswered) this.#unanswered.delete(task.ticket);
    // Unanswered tasks are repeated, before later ones.
    const left = [...tasks].filter(({ isAnswered, isBeingAnswered }) => !isAnswered && !isBeingAnswered);
    this.#waiting = [...left, ...rest, ...this.#waiting];
  }

  /** The present claim, or a new one; undefined if the server is stopping and no task is left. */
  async #heldClaim(): Promise<Claim | undefined> {
    const { slots, endpoints, keys, clock, observer } = this.#options;
    for (let failures = 0; ; failures++) {
      if (slots.holding !== undefined && this.#claim?.holding === slots.holding) return this.#claim;
      if (this.#claim !== undefined) observer.lost(this.#claim.slot);
      this.#claim = undefined;
      if (this.#isClosed && this.#unanswered.size === 0) return undefined;
      if (failures > 0) await endpoints.pause(CLAIM_PAUSE);
      try {
        const holding = slots.holding ?? (await slots.claim());
        if (holding === undefined) continue;
        this.#known.clear();
        this.#soleWriter.end();
        await this.#created.load(clock.nowMs() + PATIENCE_MS);
        this.#claim = new Claim(holding, endpoints, keys);
        observer.claimed(holding.slot);
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        observer.claimFailed(error);
        if (!isIndefinite(error)) for (const task of this.#waiting) rejectWith(task, error);
      }
    }
  }

  readonly #knownCounter = (counter: string): Known => this.#known.get(counter);

  async #commitGroup(tasks: readonly Task[], claim: Claim): Promise<void> {
    const { clock, limits } = this.#options;
    const untilMs = clock.nowMs() + PATIENCE_MS;
    const counters = new Set(tasks.flatMap((task) => task.counters));
    if (tasks[0]?.isGuarded) for (const counter of counters) this.#known.forget(counter);
    await this.#known.load(counters, claim.slot, untilMs);
    const admitted = await this.#admission.withRoom(tasks, untilMs);
    const recordLease = admitted.some(hasIdempotencyKey) ? await this.#recordLeases.present(untilMs) : '';
    // Expired tasks must not be committed: their clients were told that they do not count.
    const left = admitted.filter(({ isAnswered }) => !isAnswered);
    const planned = plan(left, this.#knownCounter, limits.maxCounters - this.#created.all);
    if (planned.tasks.length > 0) await this.#commitPlan(planned, claim, recordLease, untilMs);
    for (const { task, error } of planned.refused) await this.#admission.refuse(task, error, untilMs);
  }

  async #commitPlan(planned: Plan, claim: Claim, recordLease: string, untilMs: number): Promise<void> {
    const { clock, observer, keys } = this.#options;
    const startMs = clock.nowMs();
    const context = { keys, slot: claim.slot, recordLease, created: this.#created.of(claim.slot) };
    const txn = txnOf(context, planned, this.#knownCounter, this.#soleWriter);
    const sent = planned.tasks.map(({ task }) => task);
    const outcome = await this.#send(claim, sent, txn);
    if (outcome.is === 'done' || outcome.is === 'found done') {
      // The next commit must continue from these totals, even if a later step fails.
      for (const [counter, own] of planned.owns) this.#known.count(counter, own);
      this.#created.set(claim.slot, this.#created.of(claim.slot) + planned.created);
    }
    switch (outcome.is) {
      case 'done': {
        const { results, revision } = outcome.result;
        const [isSoleWriter, ...entries] = results.slice(...txn.reads);
        if (planned.created > 0) this.#created.learn(results[txn.reads[1]]?.found);
        this.#soleWriter.committed(revision, txn.assumesSoleWriter || isSoleWriter?.txn?.succeeded === true);
        const gainOfOthers = this.#learn(planned, claim, entries, revision);
        this.#answers.answer(planned.tasks, claim.slot, gainOfOthers, revision);
        const increments = planned.tasks.reduce((sum, { task }) => sum + task.increments.length, 0);
        observer.committed(increments, clock.nowMs() - startMs);
        break;
      }
      case 'found done':
        if (planned.created > 0) await this.#created.load(untilMs);
        if (txn.isExact) this.#answers.answer(planned.tasks, claim.slot, new Map(), outcome.revision);
        else await this.#answerFound(planned, claim, outcome.revision, untilMs);
        break;
      case 'refused': {
        const found = outcome.result.results.slice(CLAIM_RESULTS).flatMap((result) => result.found);
        const records = new Map(found.map((record) => [record.key, record]));
        if (found.length === 0) {
          // Others have committed, so the known totals may be wrong.
          this.#soleWriter.end();
          for (const counter of planned.owns.keys()) this.#known.forget(counter);
        }
        for (const { task } of planned.tasks) {
          const record = records.get(keys.idempotencyRecord(task.idempotency?.id ?? ''));
          if (record !== undefined) this.#answers.answerFromRecord(task, record);
        }
        break;
      }
      case 'lost':
      case 'unknown':
      case 'restored':
        break;
    }
  }

  /** Sends a commit. Updates the claim, and the tasks that it did not commit, from the outcome. */
  async #send(claim: Claim, tasks: readonly Task[], txn: Txn): Promise<Outcome> {
    const { slots, observer } = this.#options;
    for (const task of tasks) task.isSent = true;
    const outcome = await claim.commit(txn).catch((error: unknown) => {
      for (const task of tasks) task.isSent = false;
      throw error;
    });
    if (outcome.is === 'done' || outcome.is === 'found done') {
      this.#revision = outcome.is === 'done' ? outcome.result.revision : outcome.revision;
      this.#recordLeases.put(tasks.filter(hasIdempotencyKey).length);
      if (outcome.is === 'found done') observer.recovered();
    } else {
      for (const task of tasks) {
        if (outcome.is !== 'unknown') task.isSent = false;
        else if (!hasIdempotencyKey(task)) task.reject(unknownOutcome());
      }
      if (outcome.is === 'restored') {
        observer.restored();
        this.#revision = 0;
        // etcd still has the claim, which would keep the slot from the next one.
        if (slots.holding === claim.holding) await slots.release();
      } else if (outcome.is !== 'refused' && slots.holding === claim.holding) slots.lost();
    }
    return outcome;
  }

  /**
   * Learns the counters of a plan from the entries that were read. Returns how much others have counted since, by
   * counter.
   */
  #learn(
    { owns }: Plan,
    { slot }: Claim,
    entries: readonly OperationResult[],
    revision: number,
  ): ReadonlyMap<string, number> {
    const gainOfOthers = new Map<string, number>();
    for (const [index, counter] of [...owns.keys()].entries()) {
      const entry = entries[index];
      if (entry === undefined) continue;
      const before = this.#known.get(counter).others;
      const { others, fault } = this.#known.learn(counter, entry.found, slot, revision);
      if (fault === undefined && others !== before) gainOfOthers.set(counter, others - before);
    }
    return gainOfOthers;
  }

  /** Answers the tasks of a commit that took effect, but whose answer, with the values of others, was lost. */
  async #answerFound(planned: Plan, claim: Claim, revision: number, untilMs: number): Promise<void> {
    const { endpoints, keys } = this.#options;
    const ranges = [...planned.owns.keys()].map(keys.entriesOf);
    try {
      const { results } = await endpoints.ranges(
        ranges.map((range) => ({ ...range, revision })),
        untilMs,
      );
      this.#answers.answer(
        planned.tasks,
        claim.slot,
        this.#learn(planned, claim, results, revision),
        revision,
      );
      return;
    } catch (error) {
      if (!(error instanceof EtcdError) || error.code !== 'compacted') throw error;
    }
    // Use later values, except for tasks with an idempotency key: their records may already have given others a
    // value.
    const latest = await endpoints.ranges(ranges, untilMs);
    const gainOfOthers = this.#learn(planned, claim, latest.results, latest.revision);
    for (const { task, values } of planned.tasks) {
      if (task.idempotency === undefined)
        task.answer(claim.slot, corrected(task.increments, values, gainOfOthers));
    }
  }
}

/** Receives the events of commits and claims. */
interface CommitObserver {
  committed(increments: number, durationMs: number): void;
  /** An unexpected error has stopped all commits. */
  failed(error: unknown): void;
  /** A claim has failed, and will be retried. */
  claimFailed(error: EtcdError): void;
  claimed(slot: string): void;
  lost(slot: string): void;
  /** etcd has gone back to an earlier state. */
  restored(): void;
  /** A commit has failed for good, so its tasks were rejected. */
  commitFailed(error: unknown): void;
  /** A commit turned out to be done although its answer was lost. */
  recovered(): void;
}
