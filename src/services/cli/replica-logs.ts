/** Prints the output of the replicas of one or more services. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Cli } from '../../cli/cli.ts';
import type { Output } from '../../cli/output.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { toMusterError } from '../../lib/errors.ts';
import { copyTail } from '../../tasks/cli/logs.ts';
import type { ServiceView } from '../api.ts';

/** Poll interval for new replicas while following logs. */
const newReplicasMs = 2000;

export interface ReplicaLogOptions {
  readonly follow?: boolean;
  readonly lines?: number;
  /** Alias of `lines`. */
  readonly tail?: number;
}

interface LogSource {
  readonly id: string;
  readonly label: string;
  /** The replica was rolled back, so its task or its output may have been deleted since. */
  readonly mayBeGone?: boolean;
}

/**
 * The replicas of a service that have output, after the replica that made its last update fail.
 * @param name Starts each label.
 */
export function logSourcesOf(
  { tasks = [], replicas, failure }: ServiceView,
  name = '',
): readonly LogSource[] {
  const labelOf = (detail: string | null) => {
    const text = [name, detail].filter(Boolean).join(' ');
    return text === '' ? '' : `${text} | `;
  };
  const current = tasks
    .filter(({ id, node }) => node !== null && id !== failure?.task_id)
    .map(({ id, node }) => ({ id, label: labelOf(replicas > 1 ? node : null) }));
  if (!failure?.task_id) return current;
  const label = labelOf(`(failed version ${failure.version})`);
  return [{ id: failure.task_id, label, mayBeGone: true }, ...current];
}

/**
 * Prints the output of replicas, with their labels in front of each line.
 * @param list Returns the current replicas. With `follow`, it is called repeatedly to find new ones.
 */
export async function printReplicaLogs(
  cli: Cli,
  client: MusterClient,
  options: ReplicaLogOptions,
  list: () => Promise<readonly LogSource[]>,
): Promise<void> {
  const { follow = false, lines = options.tail } = options;
  const read = async ({ id, label }: LogSource, count: number | undefined) => {
    const outputs = { stdout: labelled(cli.out, label), stderr: labelled(cli.err, label) };
    const streams = ['stdout', 'stderr'] as const;
    const write = (stream: keyof typeof outputs, bytes: Uint8Array) => outputs[stream].write(bytes);
    if (count !== undefined) {
      const each = (stream: keyof typeof outputs) =>
        copyTail(cli, id, { stream }, { lines: count, follow }, (bytes) => write(stream, bytes));
      if (follow) await Promise.all(streams.map(each));
      else for (const stream of streams) await each(stream);
    } else if (follow) {
      for await (const event of client.followLog(id, { stream: 'both' })) {
        if (event.type === 'log') await write(event.stream, event.bytes);
      }
    } else {
      for (const stream of streams) {
        const body = await client.readLog(id, { stream });
        // Without an encoding, the body yields buffers.
        for await (const chunk of body) await write(stream, chunk as Buffer);
      }
    }
    for (const stream of streams) await outputs[stream].end();
  };
  const following = new Set<string>();
  const failed = Promise.withResolvers<never>();
  // All output of a replica that appears later is new, so only the first replicas are limited.
  for (let count = lines; ; count = undefined) {
    for (const source of await list()) {
      if (following.has(source.id)) continue;
      following.add(source.id);
      const done = read(source, count).catch(async (error: unknown) => {
        if (!source.mayBeGone) throw error;
        const { message } = toMusterError(error);
        await cli.note(
          `muster: cannot read the output of the failed replica ${source.id}: ${message}`,
        );
      });
      if (follow) done.catch(failed.reject);
      else await done;
    }
    if (!follow) return;
    await Promise.race([delay(newReplicasMs), failed.promise]);
  }
}

/**
 * Prefixes each line with a label. Writes whole lines, so that output from replicas is not
 * interleaved.
 */
function labelled(output: Output, label: string) {
  let rest = Buffer.alloc(0);
  const lineBytesMax = 64 << 10;
  return {
    async write(bytes: Uint8Array): Promise<void> {
      if (label === '') return output.writeTaskOutput(bytes);
      rest = Buffer.concat([rest, bytes]);
      const end = rest.length > lineBytesMax ? rest.length : rest.lastIndexOf(10) + 1;
      if (end === 0) return;
      const lines = rest.toString('latin1', 0, end).replace(/^(?=.)/gms, label);
      rest = rest.subarray(end);
      await output.writeTaskOutput(Buffer.from(lines, 'latin1'));
    },
    async end(): Promise<void> {
      if (rest.length > 0)
        await output.writeTaskOutput(Buffer.from(`${label}${rest.toString()}\n`));
    },
  };
}
