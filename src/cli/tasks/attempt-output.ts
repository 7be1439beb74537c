/**
 * Writes a task's redirected stdout so that it holds the output of one attempt.
 *
 * | Stdout | When the task runs again |
 * |---|---|
 * | A regular file that only the task writes to | The file is cut back to where the task began. |
 * | Anything else, if further attempts are expected | Nothing is written until the task has ended. |
 * | Anything else | Repeated output is dropped. If the output differs, the command fails. |
 */
import { fstatSync, type Stats } from 'node:fs';
import type { MusterClient } from '../../client/muster-client.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import type { Cli } from '../cli.ts';
import { RepeatedOutput } from './repeated-output.ts';

export interface AttemptOutput {
  /** Whether `write` discards the output, and `finish` reads it again. */
  readonly isDeferred?: boolean;
  write(attempt: number, chunk: Uint8Array): Promise<void>;
  /** Call this when the task has ended. Resolves with false if the output mixes attempts. */
  finish(end: TaskView): Promise<boolean>;
}

const stdout = 1;
const stderr = 2;

/** Returns undefined if every attempt's output is wanted. */
export function attemptOutputOf(
  cli: Cli,
  client: MusterClient,
  spec: TaskSpec,
): AttemptOutput | undefined {
  // An attempt that resumes from a checkpoint continues the output of the earlier one.
  if (cli.out.isTty || spec.checkpoint) return undefined;
  const file = cli.remoteCaller === null && process.platform !== 'win32' ? ownFile() : undefined;
  if (file) return rewinding(cli, file.size);
  return spec.max_retries || spec.verify ? deferred(cli, client) : deduplicated(cli);
}

function ownFile(): Stats | undefined {
  const out = fstatSync(stdout);
  const err = fstatSync(stderr);
  return out.isFile() && (out.dev !== err.dev || out.ino !== err.ino) ? out : undefined;
}

function deduplicated(cli: Cli): AttemptOutput {
  const repeated = new RepeatedOutput();
  return {
    write: (attempt, chunk) => cli.out.writeTaskOutput(repeated.filter(attempt, chunk)),
    finish: async ({ attempt }) => !repeated.isMixed(attempt),
  };
}

function deferred(cli: Cli, client: MusterClient): AttemptOutput {
  return {
    isDeferred: true,
    write: async () => {},
    async finish({ id, stdout_bytes: sizeBytes }) {
      if (sizeBytes === 0) return true;
      const body = await client.outlastOutage(() => client.readLog(id, { stream: 'stdout' }));
      // Without an encoding, the body yields buffers.
      for await (const chunk of body) await cli.out.writeTaskOutput(chunk as Buffer);
      return true;
    },
  };
}

function rewinding(cli: Cli, startBytes: number): AttemptOutput {
  let current = 0;
  let writtenBytes = 0;
  let isWhole = true;
  async function begin(attempt: number): Promise<void> {
    if (attempt !== current && writtenBytes > 0) {
      const { cutFileAt } = await import('../../lib/system/cut-file.ts');
      // With any other size, another program has written to the file too.
      isWhole &&=
        fstatSync(stdout).size === startBytes + writtenBytes && cutFileAt(stdout, startBytes);
      writtenBytes = 0;
    }
    current = attempt;
  }
  return {
    async write(attempt, chunk) {
      await begin(attempt);
      writtenBytes += chunk.length;
      await cli.out.writeTaskOutput(chunk);
    },
    async finish({ attempt }) {
      await begin(attempt);
      return isWhole;
    },
  };
}
