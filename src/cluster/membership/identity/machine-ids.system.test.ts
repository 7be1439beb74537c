/** Tests reading machine identifiers, using a mount namespace to simulate another machine. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { after, before } from 'node:test';
import { promisify } from 'node:util';
import { readMachineIds } from './read-machine-ids.ts';

const run = promisify(execFile);
/** Arguments for a private mount namespace. Non-root users also need a user namespace. */
const unshare = process.getuid?.() === 0 ? ['--mount'] : ['--map-root-user', '--mount'];
const program = `
  import { openIdentity } from ${JSON.stringify(join(import.meta.dirname, 'identity-directory.ts'))};
  import { readMachineIds } from ${JSON.stringify(join(import.meta.dirname, 'read-machine-ids.ts'))};
  const { kind } = await openIdentity(process.argv[1], await readMachineIds(process.env));
  console.log(kind);`;

let directory: string;
before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'trust-machine-'));
});
after(() => rm(directory, { recursive: true, force: true }));

/** Opens the identity in a process whose /etc/machine-id has the given content. */
async function openOn(machineId: string): Promise<string> {
  const path = join(directory, 'machine-id');
  await writeFile(path, machineId);
  const script = 'mount --bind "$0" /etc/machine-id && exec "$@"';
  const node = [process.execPath, '--input-type=module', '-e', program, join(directory, 'home')];
  const { stdout } = await run('unshare', [...unshare, 'sh', '-c', script, path, ...node]);
  return stdout.trim();
}

const noNamespaces = await run('unshare', [...unshare, 'test', '-e', '/etc/machine-id']).then(
  () => false,
  () => 'requires /etc/machine-id and permission to create a mount namespace',
);

test('a data directory is detected as moved when /etc/machine-id changes', {
  skip: noNamespaces,
}, async () => {
  assert.equal(await openOn('1'.repeat(32)), 'created');
  assert.equal(await openOn('1'.repeat(32)), 'ready');
  assert.equal(await openOn('2'.repeat(32)), 'moved');
});

test('machine identifiers are stable between reads', async () => {
  assert.deepEqual(await readMachineIds(process.env), await readMachineIds(process.env));
});

test('the Termux prefix directory identifies an Android device', async () => {
  assert.equal((await readMachineIds({ PREFIX: '/usr' }))['termux'], undefined);
  const prefix = join(directory, 'com.termux', 'usr');
  await run('mkdir', ['-p', join(prefix, 'bin')]);
  assert.equal((await readMachineIds({ PREFIX: prefix }))['termux']?.length, 1);
});
