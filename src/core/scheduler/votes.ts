/** Compares the results of attempts, and counts their votes for a task with `verify`. */

import { entriesOf, type StoredEntry } from '../../domain/tasks/file-tree.ts';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import { stdoutName } from '../../domain/tasks/outcome.ts';
import type { AttemptState } from '../../domain/tasks/states.ts';
import { faultOf } from './fault.ts';

/** The parts of a result that must be equal on all nodes. Standard error is not compared. */
function partsOf({ exit_code, outputs = [], output_metadata, stdout, receipt }: AttemptOutcome) {
  // Compare every entry of a path, because a node can list a path twice and readers may use either
  // entry.
  const files = Map.groupBy(entriesOf(outputs, output_metadata), ({ path }) => path);
  return new Map<string, string>([
    ...[...files].map(([path, entries]) => [path, entries.map(fileText).join()] as const),
    // The tail is what users see, so a node must not pair a correct digest with a wrong tail.
    [stdoutName, `${digestsOf(stdout, receipt)} ${stdout?.size_bytes} ${stdout?.tail_base64}`],
    [exitCodeName, String(exit_code)],
  ]);
}

/** Readers get the blob, if there is one, so a node must not pair a correct digest with another blob. */
function digestsOf(stdout: AttemptOutcome['stdout'], receipt: AttemptOutcome['receipt']): string {
  return `${receipt?.stdout_sha256} ${stdout?.sha256 ?? receipt?.stdout_sha256}`;
}

/** The properties that must agree. Times differ, and the other permission bits depend on the node's umask. */
function fileText({
  sha256,
  size_bytes,
  packed_files,
  mode = 0,
  directory,
  link,
}: StoredEntry): string {
  return `${sha256} ${size_bytes} ${packed_files} ${mode & 0o100} ${directory} ${JSON.stringify(link)}`;
}

/** Starts with a slash, like `stdoutName`, so that no output file can have this name. */
const exitCodeName = '/exit-code';

export const differenceKinds = ['changed', 'missing', 'added'] as const;

export interface Difference {
  /** The path of an output file, `standard output` or `exit code`. */
  readonly name: string;
  readonly kind: (typeof differenceKinds)[number];
}

/** Lists how the second result differs from the first. */
export function differences(first: AttemptOutcome, second: AttemptOutcome): readonly Difference[] {
  const before = partsOf(first);
  const after = partsOf(second);
  return [...new Set([...before.keys(), ...after.keys()])]
    .filter((part) => before.get(part) !== after.get(part))
    .toSorted()
    .map((part) => ({
      name: part === stdoutName ? 'standard output' : part === exitCodeName ? 'exit code' : part,
      kind: before.has(part) ? (after.has(part) ? 'changed' : 'missing') : 'added',
    }));
}

/** The result that one node has reported. */
export interface Vote {
  readonly nodeId: string;
  /** Null if the attempt ended without a result, such as after a timeout. All such votes agree. */
  readonly outcome: AttemptOutcome | null;
}

/**
 * Returns the vote of an ended attempt. Every report that could end the task is a vote, so that one node
 * cannot end it alone. Returns null for an attempt that is replaced anyway, such as a lost one.
 */
export function voteOf(
  nodeId: string,
  state: AttemptState,
  outcome: AttemptOutcome | null,
): Vote | null {
  if (outcome === null || ['lost', 'rejected', 'returned', 'preempted'].includes(state))
    return null;
  // A node without the program or the memory has no result, and must not outvote the other nodes.
  const fault = faultOf(state, outcome);
  if (fault === 'start' || fault === 'shortage') return null;
  return { nodeId, outcome: isResult(state, outcome) ? outcome : null };
}

/** Whether the command exited by itself and the node stored its outputs. */
export function isResult(state: AttemptState, outcome: AttemptOutcome): boolean {
  if (typeof outcome.exit_code !== 'number' || outcome.lacks_outputs) return false;
  // The state decides whether the task succeeds, so it must match the exit code that is compared.
  return outcome.exit_code === 0 ? state === 'completed' : state === 'failed';
}

export type Tally =
  | { readonly verdict: 'open' | 'disagreed' }
  /** The last vote is always in the majority. */
  | {
      readonly verdict: 'agreed';
      readonly majority: readonly Vote[];
      readonly outvoted: readonly Vote[];
    };

/** Counts the votes so far. At most `2 * needed - 1` nodes vote, so there is only one majority. */
export function tally(votes: readonly Vote[], needed: number): Tally {
  const agreeingWith = ({ outcome }: Vote) =>
    votes.filter(({ outcome: other }) =>
      outcome && other ? differences(outcome, other).length === 0 : outcome === other,
    );
  const [majority = []] = votes.map(agreeingWith).toSorted((a, b) => b.length - a.length);
  if (majority.length >= needed)
    return {
      verdict: 'agreed',
      majority,
      outvoted: votes.filter((one) => !majority.includes(one)),
    };
  const votesLeft = 2 * needed - 1 - votes.length;
  return { verdict: majority.length + votesLeft >= needed ? 'open' : 'disagreed' };
}

/** Returns the votes of the round that is still open, from the history of a task's attempts. */
export function openVotes(
  attempts: readonly { nodeId: string; state: AttemptState; outcome: AttemptOutcome | null }[],
  needed: number,
): readonly Vote[] {
  return attempts.reduce<readonly Vote[]>((votes, { nodeId, state, outcome }) => {
    const vote = voteOf(nodeId, state, outcome);
    if (vote === null) return votes;
    // A node runs the task again in the same round only if its first vote was discarded.
    const all = [...votes.filter((other) => other.nodeId !== nodeId), vote];
    // After an agreed failure, a retry starts a new round.
    return tally(all, needed).verdict === 'open' ? all : [];
  }, []);
}

const namesShownMax = 5;

/** Names the parts in which any of the votes differ from the first one. */
export function describeDifferences(votes: readonly Vote[]): string {
  const [first, ...others] = votes.flatMap(({ outcome }) => outcome ?? []);
  const all = others.flatMap((outcome) => (first ? differences(first, outcome) : []));
  const names = [...new Set(all.map(({ name }) => name.slice(0, 200)))];
  if (first && votes.some(({ outcome }) => outcome === null))
    names.unshift('an attempt ended without a result');
  const hidden = names.length - namesShownMax;
  return names.slice(0, namesShownMax).join(', ') + (hidden > 0 ? ` and ${hidden} more` : '');
}
