/** Tests on a real node what the owner of a sweep asks later: which run won, its code, and a rerun. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { splitWords } from '../../lib/command-text.ts';
import { runCli } from '../testing.ts';

/** A loopback address unique to this test process, so that the default ports are free. */
const bind = `127.45.${(process.pid >> 8) % 256}.${process.pid % 256}`;
const directory = await mkdtemp(join(tmpdir(), 'sweeps-'));
const home = join(directory, 'home');
const cwd = join(directory, 'project');
const muster = (line: string) =>
  runCli(splitWords(line) ?? [], { home, cwd, env: { XDG_CACHE_HOME: join(directory, 'cache') } });
async function succeed(line: string) {
  const { code, stdout, stderr } = await muster(line);
  assert.equal(code, 0, stderr);
  return stdout.trim();
}
const json = async (line: string): Promise<Record<string, unknown>[]> =>
  JSON.parse(await succeed(`${line} --format json`));
const read = (path: string) => readFile(join(cwd, path), 'utf8');
const map = (values: string) => muster(`map --name trees ./train.sh --depth {} ::: ${values}`);

before(async () => {
  await mkdir(join(cwd, 'lib'), { recursive: true });
  const script =
    '#!/bin/sh\n. lib/features\necho "{\\"auc\\": $(($2 + bonus)), \\"=1+1\\": -1}" | tee model-$2\n[ $2 != 8 ] || seq 9000\n';
  await writeFile(join(cwd, 'train.sh'), script, { mode: 0o755 });
  await writeFile(join(cwd, 'lib/größe 1'), 'bonus=70\n');
  await symlink('größe 1', join(cwd, 'lib/features'));
  await succeed(`system up --detach --bind ${bind}`);
  assert.match((await map('4 8')).stderr, /muster show trees --sort -auc/);
  await writeFile(join(cwd, 'lib/größe 1'), 'bonus=0\n');
  assert.equal((await map('6')).code, 0);
});
after(async () => {
  await muster('system down --kill-tasks');
  await rm(directory, { recursive: true, force: true });
});

test('the table has the items of all sweeps with a name, in every format', async () => {
  const rows = await json('show trees --sort -auc');
  assert.deepEqual(
    rows.map(({ id, depth, auc }) => [id, depth, auc]),
    [
      ['g1.2', 8, 78],
      ['g1.1', 4, 74],
      ['g2.1', 6, 6],
    ],
  );
  assert.notEqual(rows[0]?.['code'], rows[2]?.['code']);
  assert.match(
    await succeed('show trees'),
    /\ng1\.2 +8 +78 +-1 +completed .*\n3 items of 2 job arrays: .* CPU time$/s,
  );
  assert.match(
    await succeed("show g1 --filter 'auc<75' --format csv"),
    /^id,depth,auc,'=1\+1,state,.*\ng1\.1,4,74,-1,[^\n]*$/,
  );
  assert.partialDeepStrictEqual(await json('show trees'), { id: 'g2' });
  assert.match(await succeed('logs g1 --tag'), /^4\t\{"auc": 74.*\n8\t\{"auc": 78/);
});

test('the code of a run can be listed, fetched and compared', async () => {
  assert.match(await succeed('show g1.2'), /inputs +kept until 2/i);
  assert.deepEqual(
    (await json('tasks inputs g1.2')).map(({ path }) => path),
    ['lib/features', 'lib/größe 1', 'train.sh'],
  );
  assert.match(
    await succeed('receipt show model-4'),
    /\.\/train\.sh --depth 4\n.*input +lib\/größe 1/s,
  );
  await succeed('fetch g1.2 --inputs --into ../best');
  assert.equal(await read('../best/lib/features'), 'bonus=70\n');
  assert.match(await read('../best/model-8'), /78/);
  assert.equal((await stat(join(cwd, '../best/train.sh'))).mode & 0o100, 0o100);
  assert.match(
    (await muster("fetch g1.2 'lib/größe 1'")).stderr,
    /1 input would replace other files/,
  );
  assert.equal(await read('lib/features'), 'bonus=0\n');
  const differences = (await json('tasks compare g1.1 g2.1')).map(({ kind, name }) =>
    [kind, name].join(' '),
  );
  assert.ok(
    ['setting command', 'input lib/größe 1', 'output model-6'].every((it) =>
      differences.includes(it),
    ),
    String(differences),
  );
  assert.ok(!differences.includes('input train.sh'));
});

test('a retry runs another command on the files of a run, and ignores no word', async () => {
  const id = await succeed('retry g1.1 -- ./train.sh --depth 5');
  await succeed(`fetch ${id} --follow --into ../again`);
  assert.match(await read('../again/model-5'), /75/);
  const count = (await json('tasks list')).length;
  assert.match(
    (await muster('retry g1.1 sh train.sh')).stderr,
    /nothing was retried.*put -- before it/s,
  );
  assert.match((await muster('retry trees -- true')).stderr, /name the item as g2\.INDEX/);
  assert.equal((await json('tasks list')).length, count);
});

test('a removed job array leaves the list', async () => {
  await succeed('rm g2 --yes');
  assert.match(
    await succeed('arrays list --format csv'),
    /^id,.*created_at,command\ng1,[^\n]*,\.\/train\.sh --depth \{\}$/,
  );
});

test('the results of earlier sweeps do not change the version of the code', async () => {
  await writeFile(join(cwd, 'fit.sh'), '#!/bin/sh\necho $1 | tee metrics >fit-$1\n', {
    mode: 0o755,
  });
  for (const values of ['1 2', '3 4']) await succeed(`map --name fits ./fit.sh {} ::: ${values}`);
  const codes = (await json('show fits --table')).map(({ code }) => code);
  assert.deepEqual(codes, Array(4).fill(codes[0]));
});
