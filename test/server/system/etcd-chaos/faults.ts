/**
 * Injects faults into etcd and into the front ends (the servers on etcd).
 *
 * etcd has at most one fault at a time, so it keeps a majority, except in one round that stops all members. Any number
 * of front ends can have faults at once.
 */
import { setTimeout as pass } from 'node:timers/promises';
import { type Random, drawn } from '../../../../src/common/runtime/random.ts';
import { systemClock } from '../../../../src/common/runtime/system.ts';
import { Gateway } from '../../../../src/server/store/etcd/gateway.ts';
import { Logins } from '../../../../src/server/store/etcd/logins.ts';
import { below, pick } from '../../../../src/common/sim/random.ts';
import type { EtcdAccess } from '../../../support/etcd/etcd-access.ts';
import type { EtcdCluster, EtcdMember } from '../../../support/etcd/etcd-cluster.ts';
import { eventually, until } from '../../../support/eventually.ts';
import { ask } from '../../../support/http/load.ts';
import type { LinkState } from '../../../support/http/proxy.ts';
import type { Figures } from './figures.ts';
import type { FrontEnd } from './front-end.ts';

/** A range of durations that are longer than the lease of a slot. */
const PAST_LEASE_MS = { least: 12_000, most: 15_000 };

interface Range {
  readonly least: number;
  readonly most: number;
}

export class Faults {
  readonly #etcd: EtcdCluster;
  readonly #access: EtcdAccess;
  readonly #frontEnds: readonly FrontEnd[];
  readonly #figures: Figures;
  readonly #random: Random;
  readonly #gateway: Gateway;

  constructor(
    etcd: EtcdCluster,
    access: EtcdAccess,
    frontEnds: readonly FrontEnd[],
    figures: Figures,
    random: Random,
  ) {
    this.#etcd = etcd;
    this.#access = access;
    this.#gateway = new Gateway({ ...etcd.gateway, user: { name: 'root', password: 'first' } });
    this.#frontEnds = frontEnds;
    this.#figures = figures;
    this.#random = random;
  }

  /**
   * Runs rounds of faults with quiet periods between them. Resolves when the time is over and every fault has ended.
   */
  async run(durationMs: number): Promise<void> {
    const startMs = performance.now();
    const passed = (): number => performance.now() - startMs;
    let hasLostAll = false;
    for (let round = 0; round < 4 || passed() < durationMs; round++) {
      await pass(this.#between({ least: 1000, most: 4000 }));
      // Every run includes these first four faults, however short it is.
      if (round === 0) await this.#killMember(await this.#leader());
      else if (round === 1) await this.#isolateMember(await this.#leader());
      else if (round % 8 === 2) await this.#useUpQuota(await this.#leader());
      // The password changes in a round of its own, because a server that restarts with the old password would exit.
      else if (round % 8 === 3) await this.#changePassword();
      else if (!hasLostAll && passed() > durationMs / 2) {
        hasLostAll = true;
        await this.#killAll();
      } else await this.#round();
    }
    this.#gateway.close();
  }

  async #round(): Promise<void> {
    const leader = await this.#leader();
    const ofFrontEnds = below(this.#random, 3);
    const works: (() => Promise<void>)[] = [];
    if (ofFrontEnds === 0 || below(this.#random, 2) === 0) works.push(this.#ofEtcd(leader));
    const frontEnds = drawn(this.#random, this.#frontEnds, ofFrontEnds);
    const [one, other] = frontEnds;
    if (one !== undefined && other !== undefined && below(this.#random, 3) === 0) {
      works.push(() => this.#takeOver(one, other));
    } else for (const frontEnd of frontEnds) works.push(this.#ofFrontEnd(frontEnd, leader));
    await Promise.all(works.map((work) => work()));
  }

  #ofEtcd(leader: EtcdMember): () => Promise<void> {
    const member = pick(this.#random, this.#etcd.members);
    return pick(this.#random, [
      () => this.#killMember(leader),
      () => this.#killMember(member),
      () => this.#stopMember(leader),
      () => this.#stopMember(member),
      () => this.#stutter(member),
      () => this.#isolateMember(leader),
      () => this.#isolateMember(member),
    ]);
  }

  #ofFrontEnd(frontEnd: FrontEnd, leader: EtcdMember): () => Promise<void> {
    const all = this.#etcd.members.map((_, index) => index);
    return pick(this.#random, [
      () => this.#killFrontEnd(frontEnd),
      () => this.#stopFrontEnd(frontEnd),
      () => this.#cut(frontEnd, 'all of etcd', all),
      () => this.#cut(frontEnd, 'the leader', [this.#etcd.members.indexOf(leader)]),
      () => this.#cut(frontEnd, 'one member', [pick(this.#random, all)]),
    ]);
  }

  #killMember(member: EtcdMember): Promise<void> {
    return this.#figures.during('kill -9 of an etcd member', `${member.name} is killed`, async () => {
      await member.kill();
      await pass(this.#between({ least: 500, most: 8000 }));
      await member.start();
    });
  }

  /** Cuts a member off from the other members, while its clients can still reach it. */
  #isolateMember(member: EtcdMember): Promise<void> {
    const what = `the others do not reach ${member.name}`;
    return this.#figures.during('an etcd member cut off from the others', what, async () => {
      const reconnect = this.#etcd.isolate(this.#etcd.members.indexOf(member));
      await pass(this.#between({ least: 2000, most: 12_000 }));
      reconnect();
    });
  }

  /**
   * Restarts a member with a quota below the size of its database, and restores the quota once all front ends have
   * noticed.
   */
  #useUpQuota(member: EtcdMember): Promise<void> {
    return this.#figures.during('a full quota', `${member.name} has no space left`, async () => {
      await member.kill();
      await member.start('--quota-backend-bytes=1');
      for (const frontEnd of this.#frontEnds) {
        await until(async () =>
          (await ask(frontEnd, { method: 'GET', path: '/health' }, 5000)).body.includes('etcd-full'),
        );
      }
      await pass(this.#between({ least: 500, most: 2000 }));
      await member.kill();
      await member.start();
      await eventually(() => this.#access.disarm());
    });
  }

  #changePassword(): Promise<void> {
    return this.#figures.during('a new user and password', 'the password is another', async () => {
      const tell = await this.#access.change();
      await pass(this.#between({ least: 0, most: 2000 }));
      tell();
    });
  }

  #killAll(): Promise<void> {
    return this.#figures.during('kill -9 of all etcd members', 'all of etcd is killed', async () => {
      await Promise.all(this.#etcd.members.map((member) => member.kill()));
      await pass(this.#between({ least: 1000, most: 5000 }));
      await Promise.all(this.#etcd.members.map((member) => member.start()));
    });
  }

  #stopMember({ name, pid }: EtcdMember): Promise<void> {
    return this.#figures.during('SIGSTOP of an etcd member', `${name} stands still`, async () => {
      if (pid === undefined) return;
      process.kill(pid, 'SIGSTOP');
      await pass(this.#between({ least: 1000, most: 10_000 }));
      process.kill(pid, 'SIGCONT');
    });
  }

  /**
   * Pauses a member so briefly that no server fails over. Waiting requests are then answered by a member that is
   * behind.
   */
  #stutter({ name, pid }: EtcdMember): Promise<void> {
    return this.#figures.during('an etcd member that stutters', `${name} stutters`, async () => {
      if (pid === undefined) return;
      for (let times = 0; times < 10; times++) {
        process.kill(pid, 'SIGSTOP');
        await pass(this.#between({ least: 300, most: 900 }));
        process.kill(pid, 'SIGCONT');
        await pass(this.#between({ least: 50, most: 500 }));
      }
    });
  }

  #killFrontEnd(frontEnd: FrontEnd): Promise<void> {
    return this.#figures.during('kill -9 of a front end', `${frontEnd.name} is killed`, async () => {
      await frontEnd.kill();
      await pass(this.#between({ least: 0, most: 13_000 }));
      await frontEnd.start();
    });
  }

  #stopFrontEnd(frontEnd: FrontEnd): Promise<void> {
    const kind = 'SIGSTOP of a front end past its lease';
    return this.#figures.during(kind, `${frontEnd.name} stands still`, async () => {
      frontEnd.stop();
      await pass(this.#between(PAST_LEASE_MS));
      frontEnd.goOn();
    });
  }

  /** Pauses one front end until its lease has expired, and restarts another, which may take the first one's slot. */
  #takeOver(one: FrontEnd, other: FrontEnd): Promise<void> {
    const what = `${one.name} stands still, until ${other.name} starts anew`;
    return this.#figures.during('a front end that stands still until another starts anew', what, async () => {
      one.stop();
      await pass(this.#between(PAST_LEASE_MS));
      await other.kill();
      await other.start();
      one.goOn();
    });
  }

  #cut(frontEnd: FrontEnd, fromWhom: string, members: readonly number[]): Promise<void> {
    const state: LinkState = pick(this.#random, ['cut', 'mute', 'late']);
    const duration = below(this.#random, 2) === 0 ? { least: 500, most: 6000 } : PAST_LEASE_MS;
    const what = `the links of ${frontEnd.name} to ${fromWhom} are ${state}`;
    return this.#figures.during(`links of a front end to ${fromWhom} ${state}`, what, async () => {
      frontEnd.setLinks(members, state);
      await pass(this.#between(duration));
      frontEnd.setLinks(members, 'whole');
    });
  }

  /** Asks the members until one of them is the leader. */
  async #leader(): Promise<EtcdMember> {
    // Newer versions of etcd require a login for a status.
    const logins = new Logins({ etcd: this.#gateway, timeoutMs: 1000, clock: systemClock });
    for (;;) {
      for (const member of this.#etcd.members) {
        const { endpoint } = member;
        const status = await logins
          .send(endpoint, () => this.#gateway.status(endpoint, 1000))
          .catch(() => undefined);
        if (status !== undefined && status.leaderId === status.memberId) return member;
      }
      await pass(100);
    }
  }

  #between({ least, most }: Range): number {
    return least + this.#random.next() * (most - least);
  }
}
