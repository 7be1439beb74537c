/** Prints the output of the replicas of one or more services. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Cli } from '../../cli/cli.ts';
import type { Output } from '../../cli/output.ts';
import type { MusterClient } from '../../client/muster-client.ts';

/** Poll interval for new replicas while following logs. */
const newReplicasMs = 2000;

/**
 * Prints the output of replicas, with their labels in front of each line.
 * @param list Returns the current replicas. With `follow`, it is called repeatedly to find new ones.
 */
export async function printReplicaLogs(
  cli: Cli,
  client: MusterClient,
  follow: boolean,
  list: () => Promise<
    readonly { readonly id: string; readonly node: string | null; readonly label: string }[]
  >,
): Promise<void> {
  const read = async (task: string, label: string) => {
    const out = labelled(cli.out, label);
    const err = labelled(cli.err, label);
    if (follow) {
      for await (const event of client.followLog(task, { stream: 'both' })) {
        if (event.type === 'log') await (event.stream === 'stderr' ? err : out).write(event.bytes);
      }
    } else {
      for (const [stream, to] of [['stdout', out] as const, ['stderr', err] as const]) {
        const body = await client.readLog(task, { stream });
        // Without an encoding, the body yields buffers.
        for await (const chunk of body) await to.write(chunk as Buffer);
      }
    }
    await out.end();
    await err.end();
  };
  const following = new Set<string>();
  const failed = Promise.withResolvers<never>();
  for (;;) {
    for (const task of await list()) {
      if (following.has(task.id) || task.node === null) continue;
      following.add(task.id);
      const done = read(task.id, task.label);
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
