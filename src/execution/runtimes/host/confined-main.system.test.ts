/**
 * Tests the confinement helper with the kernel's Landlock, and as the kernels of older distributions have it.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { writeTree } from '../../../core/tasks/testing.ts';
import { findSystemDirectories } from '../bubblewrap/system-view.ts';
import type { ConfinementRules } from './confined-main.ts';
import { confinementCommand, confinementFiles } from './confinement.ts';

const root = mkdtempSync(join(tmpdir(), 'muster-landlock-'));
writeTree(root, {
  'work/a/file': '',
  'tools/bin': 'tool',
  'tools/node/key': 'key',
  notes: 'notes',
});
const server = createServer().listen(join(root, 'node.sock'));
await once(server, 'listening');
after(() => {
  server.close();
  rmSync(root, { recursive: true });
});
const system = await findSystemDirectories();

/** Returns the name of the error that the Python statement raises, or `ok`. */
function outcomeOf(statement: string, changes: Partial<ConfinementRules>): string {
  const rules: ConfinementRules = {
    read: [...system, '/etc', join(root, 'tools')],
    write: [join(root, 'work'), '/dev/null'],
    unlisted: ['/dev/shm'],
    hidden: [join(root, 'tools/node')],
    isOffline: false,
    ...changes,
  };
  writeFileSync(join(root, confinementFiles.rules), JSON.stringify(rules));
  const source = `import os\nfrom socket import *\ntry: ${statement}; print("ok")\nexcept OSError as error: print(type(error).__name__)`;
  const [program = '', ...args] = confinementCommand(root);
  const command = [...args, '/usr/bin/python3', '-I', '-c', source];
  const { stdout, stderr } = spawnSync(program, command, { cwd: root, encoding: 'utf8' });
  return (stdout + stderr).trim();
}

const allowed = [
  'open("tools/bin").read()',
  'os.rename("work/a/file", "work/file"); os.rename("work/file", "work/a/file")',
  'import multiprocessing; multiprocessing.Lock(); multiprocessing.Pipe()',
  'socket(AF_INET)',
];
const denied = [
  'open("notes").read()',
  'open("tools/node/key").read()',
  'open("tools/bin", "a")',
  'os.truncate("notes", 0)',
  'os.listdir("/dev/shm")',
  'socket(AF_UNIX).connect("node.sock")',
];

for (const [kernel, versionMax] of [
  ['Debian 12', 2],
  ['Ubuntu 24.04', 4],
  ['this kernel', Number.MAX_SAFE_INTEGER],
] as const) {
  test(`with the Landlock of ${kernel}, a command reaches only what its rules name`, () => {
    for (const one of allowed) assert.equal(outcomeOf(one, { versionMax }), 'ok', one);
    for (const one of denied) assert.equal(outcomeOf(one, { versionMax }), 'PermissionError', one);
    assert.equal(readFileSync(join(root, 'notes'), 'utf8'), 'notes');
  });
}

test('an offline command cannot create a network socket', () => {
  assert.equal(outcomeOf('socket(AF_INET)', { isOffline: true }), 'PermissionError');
});
