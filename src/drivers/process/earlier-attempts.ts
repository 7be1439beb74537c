/**
 * Reads the attempts that a release without journals has started, so that an upgrade restarts no workload.
 * Their record is the first line of `start`, and their runner writes single files to `runner/`.
 */

import { levelOfNumber } from '../../domain/runtimes/isolation.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import { entryBytesMax } from './journal.ts';
import type { LaunchRecord } from './launch-record.ts';

export const earlierRunnerDirectory = 'runner';
const recordPrefix = '# muster ';
const recordBytesMax = 1 << 20;

function readRunnerFile(attempt: Directory, name: string) {
  return attempt.read(`${earlierRunnerDirectory}/${name}`, entryBytesMax);
}

/** Resolves with undefined unless the attempt is of such a release, and a runner has claimed it. */
export async function readEarlierRecord(attempt: Directory): Promise<LaunchRecord | undefined> {
  const claim = await readRunnerFile(attempt, 'claim');
  const [, pid, startTicks, bootId] = /^(\d+) (\d+) (\S+)\n/.exec(String(claim?.bytes)) ?? [];
  if (!claim || bootId === undefined) return undefined;
  const [line = ''] = String((await attempt.read('start', recordBytesMax))?.bytes).split('\n', 1);
  try {
    // Only the driver's user can write `start`.
    const stored = JSON.parse(line.slice(recordPrefix.length)) as LaunchRecord;
    return {
      ...stored,
      isolationLevel: levelOfNumber(Number(stored.isolationLevel)),
      runner: { pid: Number(pid), startTicks: Number(startTicks), bootId },
      launchedAt: Math.floor(claim.stats.mtimeMs),
    };
  } catch {
    return undefined;
  }
}

/** Translates the runner's files into the lines of a journal. `changedAt` is Unix time in ms. */
export async function readEarlierJournal(attempt: Directory, name: string) {
  const [claim, sandbox, expired, status] = await Promise.all(
    ['claim', 'sandbox', 'expired', 'status'].map((file) => readRunnerFile(attempt, file)),
  );
  const [, times, code, words = ''] =
    /^(.*\n.*\n)exit (\d+)((?: \w+)*)\n/.exec(String(status?.bytes)) ?? [];
  const lines = [
    String(claim?.bytes).replace(/^.*/, () => `claim ${name}`),
    sandbox ? `${String(sandbox.bytes)}\n` : '',
    words.includes('failed') ? 'failed\n' : '',
    expired ? 'expired\n' : '',
    code ? `${times}exit ${code} -${words.includes('terminated') ? ' terminated' : ''}\n` : '',
  ];
  return { text: lines.join(''), changedAt: (code ? status : expired)?.stats.mtimeMs ?? 0 };
}
