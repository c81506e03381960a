/**
 * Decides from a program's reactions to the probes which challenges to judge. Nothing here runs the program.
 *
 * Programs handle a request of an unknown type in many ways: they exit, return an error, stay silent, or even
 * acknowledge it. So a program _knows_ a request if it treats that request differently from an unknown one.
 *
 * A challenge is judged if the program returns a valid result for one of its requests. If there is no such challenge,
 * the closest one is judged.
 *
 * A program that has results for one challenge may also know the requests of another. That can be a broken attempt,
 * which must fail. It can also be no attempt at all: the programs of a Rust project often share one message enum for
 * the whole course, and exit at, ignore or decline each other's requests. `treatmentOf` has the rule for that case.
 */
import { errorCodes } from '../../common/error-codes.ts';
import { isEqual } from '../run/services.ts';
import { type Probe, type Reaction, upToUnanswered } from './probes.ts';

/** A probe, with the program's reactions to its requests. */
export interface Observation {
  readonly probe: Probe;
  readonly reactions: readonly Reaction[];
}

/** Whether the node answered with error 10, which says that it does not support the request. */
export const isDeclined = ({ reply }: Reaction): boolean =>
  reply?.['type'] === 'error' && reply['code'] === errorCodes['not-supported'].code;

const saysNoHandler = (reaction: Reaction): boolean =>
  reaction.reply === undefined ? reaction.fate === 'no handler' : isDeclined(reaction);

/** The facts about a challenge for which the program has no results, although it has results for another one. */
interface Evidence {
  readonly observations: readonly Observation[];
  /** The reaction to a request of an unknown type. */
  readonly unknown: Reaction;
  /** The request types for which the program has results. */
  readonly claimed: readonly string[];
  /** Whether the program sent a message to a store or a node after one of the challenge's requests, before any reply. */
  readonly sendsMessage: boolean;
}

/** Decides about a challenge. The user gets a note about a `skipped` challenge, but not about an `ignored` one. */
export function treatmentOf(evidence: Evidence): 'judged' | 'skipped' | 'ignored' {
  const { observations, unknown, claimed, sendsMessage } = evidence;
  if (!knowsChallenge(observations, unknown, claimed)) return 'ignored';
  // If `read` returns a sum, the program is not a broadcast, whatever it does at `topology`.
  if (observations.some(({ probe }) => claimed.includes(probe.request.type))) return 'skipped';

  // Any one of three facts shows that the program has code for the challenge.
  const reactions = observations.flatMap(relevantReactions);
  const answers = reactions.some((each) => each.reply !== undefined && !isDeclined(each));
  const hasHandlers = saysNoHandler(unknown) && !reactions.some(saysNoHandler);
  return answers || sendsMessage || hasHandlers ? 'judged' : 'skipped';
}

/**
 * Returns the reactions that say something about the probe's challenge. An answer to `topology` does not, because a
 * library can give that answer for all of its programs. An exit or silence at `topology` does.
 */
export const relevantReactions = ({ probe, reactions }: Observation): Reaction[] =>
  reactions.filter(({ request, reply }) => request === probe.request || reply === undefined);

/**
 * Summarizes a reaction without the request's own type and values, so that reactions to different requests can be
 * compared. If `isMirror` is true, the program copies request fields into its replies, and those are ignored.
 */
function shapeOf({ request, reply, fate }: Reaction, isMirror: boolean): string {
  if (reply === undefined) return fate;
  if (reply['type'] === 'error') return `error ${String(reply['code'])}`;
  const fields = Object.keys(reply).filter(
    (key) => key !== 'msg_id' && !(isMirror && isEqual(reply[key], request[key])),
  );
  return [reply['type'] === `${request.type}_ok` ? 'ok' : reply['type'], ...fields.toSorted()].join();
}

/** Whether the program treated a request differently from an unknown one. */
function isKnown(reaction: Reaction, unknown: Reaction): boolean {
  const isMirror = unknown.reply?.['no_such_field'] !== undefined;
  return shapeOf(reaction, isMirror) !== shapeOf(unknown, isMirror);
}

/** Whether one of the probe's relevant reactions is known, apart from those to the request types in `except`. */
export const knowsProbe = (seen: Observation, unknown: Reaction, except: readonly string[] = []): boolean =>
  relevantReactions(seen).some((each) => isKnown(each, unknown) && !except.includes(each.request.type));

/** Returns the fields of the reply to the probe's own request, without the message ids. */
function replyFields({ probe, reactions }: Observation): Readonly<Record<string, unknown>> {
  const reply = reactions.find(({ request }) => request === probe.request)?.reply;
  const { in_reply_to: _, msg_id: __, ...fields } = reply ?? {};
  return fields;
}

/** Whether the reply looks like a valid result. Some programs give such a reply to every request. */
function looksLikeResult(seen: Observation): boolean {
  const { returns } = seen.probe;
  return returns?.valueOf(replyFields(seen)[returns.name]) !== undefined;
}

/** Returns the known reactions of a probe. A reaction after an unanswered `topology` does not count. */
const knownReactions = ({ reactions }: Observation, unknown: Reaction): Reaction[] =>
  upToUnanswered(reactions).filter((each) => isKnown(each, unknown));

/** Whether the program knows the probe's request, and returned a valid result for it. */
export const hasResult = (seen: Observation, unknown: Reaction): boolean =>
  looksLikeResult(seen) &&
  knownReactions(seen, unknown).some(({ request }) => request === seen.probe.request);

/**
 * Whether the program seems to know a challenge: in each of the challenge's probes, it treats some request differently
 * from a request of an unknown type.
 *
 * `claimed` lists the request types for which the program has returned results in another challenge. Those types prove
 * nothing here: a counter answers `read`, but that does not make it a broadcast. The result is false for a challenge with
 * only one probe, such as echo, because a single unusual reaction is too little evidence.
 */
export const knowsChallenge = (
  observations: readonly Observation[],
  unknown: Reaction,
  claimed: readonly string[],
): boolean => observations.length > 1 && observations.every((seen) => knowsProbe(seen, unknown, claimed));

/**
 * Gives a point for each known request. A result of the right type in the wrong field earns half a point, which
 * distinguishes a broadcast from a counter.
 */
function scoreOf(seen: Observation, unknown: Reaction): number {
  const known = knownReactions(seen, unknown).length;
  const isMisnamed = Object.values(replyFields(seen)).some(
    (value) => seen.probe.returns?.valueOf(value) !== undefined,
  );
  return known + (known > 0 && isMisnamed ? 0.5 : 0);
}

/** Returns the challenge that a program without results most resembles, or undefined if it resembles none. */
export function closestOf<Probed extends { readonly observations: readonly Observation[] }>(
  challenges: readonly Probed[],
  unknown: Reaction,
): Probed | undefined {
  const totalOf = ({ observations }: Probed): number =>
    observations.reduce((sum, seen) => sum + scoreOf(seen, unknown), 0);
  const [best] = challenges.filter((each) => totalOf(each) > 0).toSorted((a, b) => totalOf(b) - totalOf(a));
  return best ?? challenges.find(({ observations }) => observations.some(looksLikeResult));
}
