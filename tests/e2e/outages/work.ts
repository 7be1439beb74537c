/** Keeps a map running until a line arrives, then prints the results. See changes.test.ts. */
import { once } from 'node:events';
import { connect } from '../../../src/client/client.ts';

const [, , directory = ''] = process.argv;
const cluster = await connect();
const { memory } = cluster;
const leased = await memory.allocate(4, { seconds: 3600, persist: true, node: 'worker' });
const unleased = await memory.allocate(4, { node: 'worker' });
for (const { handle } of [leased, unleased]) await memory.write(handle, Buffer.from('kept'));

const call = async ([path, name]: readonly [string, string]) => {
  const { appendFileSync, existsSync } = await import('node:fs');
  const { setTimeout: sleep } = await import('node:timers/promises');
  appendFileSync(`${path}/calls`, `${name}\n`);
  while (!existsSync(`${path}/finish`)) await sleep(500);
  return name;
};
const items = ['script-1', 'script-2'].map((name) => [directory, name] as const);
const task = {
  requirements: { node: 'worker' },
  isolation: 'none',
  resources: { cpus: 0.1 },
} as const;
const results = Array.fromAsync(cluster.map(call, items, { workers: 1, task }));

await once(process.stdin, 'data');
const read = ({ handle }: typeof leased) => memory.read(handle, 0, 4).then(String, String);
const found = {
  leased: await read(leased),
  unleased: await read(unleased),
  results: await results,
};
console.log(JSON.stringify(found));
await cluster.close();
