/** Makes one client call per input line and prints the result. Driven by clients.test.ts. */
import { createInterface } from 'node:readline';
import { connect, MusterError } from '../../../src/client/client.ts';

const [, , socketPath = ''] = process.argv;
const cluster = await connect({
  socketPath,
  timeoutMs: 1000 * Number(process.env['TIMEOUT_SECONDS']),
});
const names: Readonly<Record<string, string>> = { UNAVAILABLE: 'NETWORK', NOT_FOUND: 'NOTFOUND' };
let region = '';

async function call(word = '', text = ''): Promise<string> {
  const { memory } = cluster;
  if (word === 'read') return String(await memory.read(region, 0, 5));
  if (word === 'add') return String(await memory.add(region, 8, 1n));
  if (word === 'write') await memory.write(region, Buffer.from(text));
  else {
    const durability = word === 'twice' ? { replicas: 2 } : { persist: true };
    const regionOptions = word === 'gpu' ? { gpu: true } : { ...durability, node: 'nas' };
    region = (await memory.allocate(64, { seconds: 600, ...regionOptions })).handle;
  }
  return 'ok';
}

for await (const line of createInterface({ input: process.stdin })) {
  const result = await call(...line.split(' ')).catch((error: unknown) => {
    if (!(error instanceof MusterError)) throw error;
    console.error(error);
    return names[error.code] ?? error.code;
  });
  console.log(result);
}
await cluster.close();
