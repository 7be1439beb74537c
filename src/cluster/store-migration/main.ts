/**
 * The subprocess that copies a store as the daemon's user. It reads a `CopyJob` from stdin, because the
 * job contains a password, and writes a `CopyReply` to stdout. It exits as soon as stdin closes, so that
 * it does not outlive an interrupted command.
 */
import { createInterface } from 'node:readline';
import { type ErrorData, toErrorData, toMusterError } from '../../lib/errors.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import type { ContentsSummary } from '../../platform/store/contents.ts';
import { type CopyJob, copyStore } from './copy.ts';

export type CopyReply = { readonly summary: ContentsSummary } | { readonly error: ErrorData };

export async function runStoreCopy(): Promise<void> {
  const input = createInterface({ input: process.stdin });
  const line = await new Promise<string>((resolve) => {
    input.once('line', resolve).once('close', () => exit(1));
  });
  // The parent process wrote the job.
  const job = JSON.parse(line) as CopyJob;
  const reply: CopyReply = await copyStore(job, createSystemClock()).then(
    (summary) => ({ summary }),
    (error: unknown) => ({ error: toErrorData(toMusterError(error)) }),
  );
  process.stdout.write(JSON.stringify(reply), () => exit(0));
}

function exit(code: number): void {
  // oxlint-disable-next-line eslint/no-restricted-properties -- the entry point of a subprocess
  process.exit(code);
}
