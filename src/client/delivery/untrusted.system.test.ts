/** Tests on real nodes that the files of an untrusted node arrive only on request, in every client. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join, resolve } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { cliEnvironment, runCli } from '../../cli/testing.ts';
import { readTree, withNode } from './testing.ts';

const { optionsIn, muster, succeed, project } = withNode();
const root = resolve(import.meta.dirname, '../../..');

const python = `import muster, sys
muster.connect().tasks.get(sys.argv[1]).download(all_files=sys.argv[2] == "true")`;
const typescript = `import { connect, downloadOutputs } from '${root}/src/client/client.ts';
const client = await connect();
const [id, all] = process.argv.slice(-2);
await downloadOutputs(client, id, { all: all === 'true' }).finally(() => client.close());`;

const program =
  (file: string, ...args: string[]) =>
  (cwd: string, id: string, all: boolean) =>
    promisify(execFile)(file, [...args, id, String(all)], {
      cwd,
      env: { ...cliEnvironment(optionsIn(cwd)), PYTHONPATH: join(root, 'clients/python') },
    }).then(
      () => true,
      () => false,
    );

const downloads = {
  fetch: async (cwd: string, id: string, all: boolean) =>
    (await muster(cwd, 'fetch', id, ...(all ? ['--all'] : []))).code === 0,
  Python: program('python3', '-B', '-c', python),
  TypeScript: program(process.execPath, '--eval', typescript),
};

test('the files of an untrusted node arrive only on request, and it removes nothing', async (t) => {
  const lent = { home: join(project(), 'node'), cwd: project() };
  const invitation = await succeed(lent.cwd, 'nodes', 'invite', 'guest', '--lent', '--quiet');
  const bind = `127.33.${(process.pid >> 8) % 256}.${process.pid % 256}`;
  t.after(() => runCli(['system', 'down', '--kill-tasks'], lent));
  const joined = await runCli(['join', invitation.stdout.trim(), '--detach', '--bind', bind], lent);
  assert.equal(joined.code, 0, joined.stderr);

  for (const [name, download] of Object.entries(downloads)) {
    const directory = project({ before: '1' });
    const command = ['--on', 'guest', '--allow-untrusted', 'mv', 'before', 'after'];
    const { code, stderr } = await muster(directory, 'run', ...command);
    const id = /fetch (\w+) --all/.exec(stderr)?.[1] ?? assert.fail(stderr);
    assert.equal(code, 1, stderr);
    assert.equal(await download(directory, id, false), false, name);
    assert.deepEqual(readTree(directory), { before: '1' }, name);
    assert.notEqual((await muster(directory, 'rm', '--yes', id)).code, 0, name);

    assert.equal(await download(directory, id, true), true, name);
    assert.deepEqual(readTree(directory), { before: '1', after: '1' }, name);
    await succeed(directory, 'rm', '--yes', id);
  }
});
