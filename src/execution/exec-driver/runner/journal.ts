/**
 * The format of a runner's journal. The lines of each attempt are, in this order:
 *
 *     claim DIRECTORY            before the attempt starts, followed by two lines from `times`
 *     failed                     the start script failed before it could execute the command
 *     expired                    the attempt's lease expired
 *     ...                        the status report of bwrap, and its errors if the sandbox is shared
 *     exit STATUS UPTIME [WORD]  after two lines from `times`; WORD is `terminated` or `idle`
 *
 * An unsandboxed command has its runner's uid and can write to the journal, so the text is untrusted.
 */

/** A runner's report of how an attempt ended. */
export interface RunnerReport {
  /** The shell's exit status: 0–255, or 128 + n after signal n. */
  readonly status: number;
  /** The command was never executed. */
  readonly failed: boolean;
  /** The guard killed the attempt because its lease expired. */
  readonly leaseEnded: boolean;
  /** The runner itself received SIGTERM during the attempt. */
  readonly terminated: boolean;
  /** CPU time of the runner's children during the attempt, in ms. Undefined if the runner was killed. */
  readonly childrenCpuMs: number | undefined;
  /** The attempt's shared sandbox still exists, and has no process other than its item runner. */
  readonly isSandboxIdle?: boolean;
  /** The time of the exit in ms since boot, if the runner could read it. */
  readonly uptimeMs?: number;
}

/** What a journal records about one attempt. */
export interface JournalEntry {
  /** Undefined if the attempt has not ended, or if the runner was killed first. */
  readonly report: RunnerReport | undefined;
  readonly hasLeaseEnded: boolean;
  /** The lines between the claim and the exit. */
  readonly notes: string;
  /** Whether the runner has claimed another attempt since. */
  readonly hasSuccessor: boolean;
}

/** The space for one attempt's lines, which normally take less than 500 bytes. */
export const entryBytesMax = 4096;

const times = String.raw`\d+m[\d.]+s .*\n(\d+m[\d.]+s .*)\n`;
const claimPattern = new RegExp(String.raw`^claim (\S+)\n${times}`);
/** It need not start a line: bwrap writes its status in several parts, and can be killed between them. */
const exitPattern = new RegExp(String.raw`(?<!\d)${times}exit (\d{1,3}) ([\d.]+|-)( \w+)?\n`);

/**
 * Parses the text from the offset at which an attempt was launched. Undefined unless it begins with a
 * complete claim of `directory`, which means that the attempt has not started.
 */
export function parseEntry(text: string, directory: string): JournalEntry | undefined {
  const [claim = '', claimed, before = ''] = claimPattern.exec(text) ?? [];
  if (claimed !== directory) return undefined;
  const [own = '', ...later] = text.slice(claim.length).split(/^claim /m);
  const exit = exitPattern.exec(own);
  const notes = own.slice(0, exit?.index);
  const hasLeaseEnded = /^expired$/m.test(notes);
  const entry = { hasLeaseEnded, notes, hasSuccessor: later.length > 0 };
  if (!exit) return { ...entry, report: undefined };
  const [, after = '', status, uptime, word] = exit;
  const uptimeMs = Math.round(Number(uptime) * 1000);
  const report = {
    status: Number(status),
    failed: /^failed$/m.test(notes),
    leaseEnded: hasLeaseEnded,
    terminated: word === ' terminated',
    childrenCpuMs: parseTimes(after) - parseTimes(before),
    ...(word === ' idle' && { isSandboxIdle: true }),
    ...(Number.isFinite(uptimeMs) && { uptimeMs }),
  };
  return { ...entry, report };
}

/** The directories of all attempts in a journal. */
export function claimedDirectories(text: string): readonly string[] {
  return [...text.matchAll(/^claim (\S+)$/gm)].map(([, directory = '']) => directory);
}

/** Converts `0m1.25s 0m0.50s` (user and system time) to a total in ms. */
function parseTimes(line: string): number {
  let ms = 0;
  for (const [, minutes, seconds] of line.matchAll(/(\d+)m([\d.]+)s/g)) {
    ms += Number(minutes) * 60_000 + Number(seconds) * 1000;
  }
  return ms;
}
