/** Exports one cluster, and applies the files to it and to a new one. */
import assert from 'node:assert/strict';
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { Ajv } from 'ajv';
import { parse } from 'yaml';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import { runCli, runCliToCompletion } from '../testing.ts';

async function newCluster() {
  const { cluster, client } = await startCluster();
  after(new TestWorker(cluster, await cluster.join('nas'), forServices).stayOnline());
  const local = new TestClient(join(cluster.home, 'muster.sock'));
  return {
    cluster,
    async post(path: string, json: object, key?: string) {
      const { status, text } = await (key ? client : local).call('POST', `/api/v1/${path}`, {
        json,
        ...(key && { key }),
      });
      assert.ok(status < 300, text);
    },
    async muster(line: string, expected = 0) {
      const { code, stdout, stderr } = await runCliToCompletion(line.split(' '), {
        home: cluster.home,
      });
      assert.equal(code, expected, `${line}: ${stdout}${stderr}`);
      return stdout + stderr;
    },
  };
}

const old = await newCluster();
const fresh = await newCluster();
const at = (path: string) => join(old.cluster.home, path);
const read = (path: string) => readFileSync(at(path), 'utf8');
function write(path: string, text: string): void {
  mkdirSync(dirname(at(path)), { recursive: true });
  writeFileSync(at(path), text);
}
const edit = (path: string, from: string | RegExp, to: string) =>
  write(path, read(path).replace(from, to));
function filesIn(directory: string) {
  const paths = readdirSync(at(directory), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
  return Object.fromEntries(
    paths.map((path) => [path.slice(at(directory).length + 1), readFileSync(path, 'utf8')]),
  );
}
const apply = `apply -f ${at('git')}`;

const compose = `# The shop.
services:
  app:
    command: serve
    scale: 0
    ports: ["8000"]
    environment: [DB, LEVEL=info]
    secrets: [pw]
    volumes: ["./motd:/motd:ro"]
secrets:
  pw: {file: pw.txt}
`;

test('an export has no secret values, matches its schema, and changes nothing when it is applied', async () => {
  for (const name of ['PW', 'RESTIC_PASSWORD'])
    await old.post('secrets', { name, value: 'canary' });
  const files = { 'compose.yaml': compose, '.env': 'DB=canary', 'pw.txt': 'canary', motd: 'hello' };
  for (const [name, text] of Object.entries(files)) write(`shop/${name}`, text);
  write('lab.toml', '[[rule]]\nname = "all"\nadmit = "true"\n');
  for (const line of [
    'deploy web -d --port http --auth --secret PW --volume data:/data --env A=1 --env TOKEN=canary -- serve',
    `deploy tool -d -r 0 --input ${at('lab.toml')}:in -- serve`,
    'services stop tool',
    `deploy -d -f ${at('shop')} --auth --copy`,
    'run --every @yearly --name nightly -- work',
    'run --every @yearly -- unnamed',
    `apply -f ${at('lab.toml')}`,
  ])
    await old.muster(line);
  await old.post('alerts/rules/node_offline', { hold_ms: 123_000 });
  await old.post('applications/data/backup-settings', { to: 'nas', schedule: '@yearly' });
  await old.post(
    'services',
    { name: 'theirs', replicas: 0, spec: { command: ['a'] } },
    await old.cluster.key('submitter'),
  );

  assert.match(
    await old.muster(`export --into ${at('git')} --with-uploads`),
    /service theirs is not exported/,
  );
  assert.doesNotMatch(JSON.stringify(filesIn('git')), /canary/);
  assert.equal(read('git/projects/shop/compose.yaml'), compose);
  const validate = new Ajv({ strict: false }).compile(JSON.parse(read('git/muster.schema.json')));
  for (const [path, text] of Object.entries(filesIn('git')))
    if (/^\w+\/[^/]+\.yaml$/.test(path)) assert.ok(validate(parse(text)), path);
  assert.match(await old.muster(`${apply} --prune`), /^(keep .*\n){8}no changes\n$/);
});

test('a new cluster names what is missing, and then gets the same configuration', async () => {
  const output = await fresh.muster(apply, 1);
  for (const name of [
    'secrets set PW',
    'secrets set shop_pw',
    'secrets set RESTIC_PASSWORD',
    'shop/.env',
    'TOKEN=VALUE',
  ])
    assert.ok(output.includes(name), `${name}: ${output}`);
  for (const name of ['PW', 'shop_pw', 'RESTIC_PASSWORD'])
    await fresh.post('secrets', { name, value: 'new' });
  const exported = filesIn('git');
  write('git/projects/shop/.env', 'DB=new');
  write('git/services/web.env', 'TOKEN=new');
  assert.match(await fresh.muster(`${apply} --yes`, 7), /--allow secret:PW/);
  await fresh.muster(`${apply} --allow secret:shop_pw --allow secret:PW`);
  for (const path of ['git/projects/shop/.env', 'git/services/web.env']) rmSync(at(path));
  assert.deepEqual(fresh.cluster.services.find('shop-app')?.gateway?.auth, {});
  await fresh.muster(`export --into ${at('copy')} --with-uploads`);
  assert.deepEqual(filesIn('copy'), exported);
});

test('an edit is applied as planned, and keeps the withheld values', async () => {
  edit('git/projects/shop/compose.yaml', 'LEVEL=info', 'LEVEL=debug');
  edit('git/services/web.yaml', 'auth: {}\n', '');
  const plan = await old.muster(`${apply} --dry-run`);
  assert.match(plan, /update project shop\n {2}~ app\.env\.LEVEL[^]*! drops the sign-in of web/);
  await old.muster(apply, 7);
  await old.muster('services update web -d --env A=2');
  assert.match(
    await old.muster(`${apply} --yes ${/--plan \S+/.exec(plan)?.[0]}`, 1),
    /out of date/,
  );
  await old.muster(`${apply} --yes`);
  // DB has the value of a secret, so it is delivered as one.
  const { env, secrets = {} } = old.cluster.services.find('shop-app')?.spec ?? {};
  assert.deepEqual([env, Object.values(secrets).includes('DB')], [{ LEVEL: 'debug' }, true]);
  assert.deepEqual(old.cluster.services.find('web')?.spec.env, { A: '1', TOKEN: 'canary' });
  assert.match(await old.muster(`deploy -f ${at('shop')} --copy --dry-run`), /~ env\.LEVEL/);
  await old.muster('services update shop-app -d --env B=1');
  assert.match(await old.muster(apply), /lack later changes to app\.env\.B[^]*no changes/);
});

test('invalid documents, new uploads and links out of the directory are refused', async () => {
  write('bad/a.yaml', 'kind: service\nname: a\nspec: {command: [a], imag: b}');
  assert.match(await old.muster(`apply -f ${at('bad')}`, 2), /a\.yaml: spec.*imag/);
  assert.match(await old.muster(`apply -f ${at('shop/compose.yaml')}`, 2), /muster deploy -f/);
  assert.match(await old.muster(`${apply}/services/web.yaml --prune`, 2), /needs a directory/);
  write('git/projects/shop/extra', '');
  edit('git/projects/shop/compose.yaml', './motd:', './extra:');
  assert.match(await old.muster(apply, 1), /cannot upload .*extra/);
  symlinkSync(at('shop/.env'), at('git/projects/shop/.env'));
  assert.match(await old.muster(apply, 1), /leads out of/);
});

test('only --prune removes objects, and it keeps volumes, secrets and the work of other accounts', async () => {
  for (const path of [
    'projects/shop.yaml',
    'services/web.yaml',
    'backups',
    'schedules',
    'policies',
    'alerts',
  ])
    rmSync(at(`git/${path}`), { recursive: true });
  assert.match(await old.muster(apply), /no changes/);
  assert.doesNotMatch(await old.muster(`${apply}/services --prune --dry-run`), /remove project/);
  assert.match(await old.muster(`${apply} --prune`), /7 changed/);
  assert.equal(await old.muster('services list -q'), 'theirs\ntool\n');
  assert.match(await old.muster('volumes list -q'), /data/);
  assert.match(await old.muster('secrets list -q'), /shop_pw/);
});

test('a document cannot read its neighbours, or take the secrets and data of others unconfirmed', async () => {
  write('evil/.git/config', 'A=canary');
  write('evil/p/compose.yaml', 'services: {a: {command: a, scale: 0}}');
  const attempt = (document: string, code: number) => {
    write('evil/p.yaml', document);
    return fresh.muster(`apply -f ${at('evil/p.yaml')}`, code);
  };
  assert.match(
    await attempt('kind: project\nname: p\nfiles: [../.git/config]', 1),
    /is not allowed/,
  );
  symlinkSync('../.git/config', at('evil/p/.env'));
  assert.match(await attempt('kind: project\nname: p', 1), /links are not followed/);
  await fresh.post('secrets', { name: 'THEIRS', value: 'a' }, await fresh.cluster.key('submitter'));
  assert.match(
    await attempt('kind: service\nname: p\nspec: {command: [a], secrets: {THEIRS: A}}', 7),
    /--allow secret:THEIRS/,
  );
  assert.match(
    await attempt(
      'kind: backup\nname: data\nrepositories: [{to: "rest:https://example.org/"}, {to: nas, keep_last: 1}]',
      7,
    ),
    /older snapshots[^]*--allow repository:rest:/,
  );
});

test('--prune needs confirmation to remove everything, or the work of another admin', async () => {
  write('blank/muster.schema.json', '{}');
  assert.match(await fresh.muster(`apply -f ${at('blank')} --prune`, 7), /drops the service web/);
  write('blank/web.yaml', '');
  assert.match(await fresh.muster(`apply -f ${at('blank')} --prune --yes`, 2), /file is empty/);
  const spec = { command: ['a', '--password', 'b'] };
  await fresh.post(
    'services',
    { name: 'other', replicas: 0, spec },
    await fresh.cluster.key('admin'),
  );
  assert.match(
    await fresh.muster(`apply -f ${at('copy')} --prune`, 7),
    /the service other of key:/,
  );
});

test('an export saves what it replaces, reports passwords, and writes none of Git’s files', async () => {
  const text = 'services: {a: {command: a, scale: 0, env_file: "/_/e[1]"}}';
  for (const [name, file] of [
    ['hook', '.git/config'],
    ['glob', 'compose.yaml'],
  ] as const)
    await fresh.post('projects', {
      name,
      compose_files: [file],
      files: { [file]: text, 'e[1]': 'A=1' },
    });
  write('copy/services/draft.yaml', `${read('copy/services/web.yaml')}# unapplied`);
  edit('copy/projects/shop/compose.yaml', 'The shop', 'unapplied');
  assert.match(
    await fresh.muster(`export --into ${at('copy')}`),
    /hook is not exported[^]*value of --password/,
  );
  assert.equal(JSON.stringify(filesIn('copy/.previous')).match(/unapplied/g)?.length, 2);
  assert.ok(read('copy/projects/glob/.gitignore').includes('/e\\[1]'));
});

test('a task file is submitted, except in a dry run', async () => {
  write('jobs.toml', '[one]\ncommand = ["date"]\n');
  assert.equal(
    await old.muster(`apply -f ${at('jobs.toml')} --dry-run`),
    'create task one: date\n',
  );
  assert.match(await old.muster(`apply -f ${at('jobs.toml')}`), /^\w{20,}\n$/);
});

test('an export that has to skip every object fails', async () => {
  const { cluster, post, muster } = await newCluster();
  const service = { name: 'theirs', replicas: 0, spec: { command: ['a'] } };
  await post('services', service, await cluster.key('submitter'));
  assert.match(await muster(`export --into ${at('empty')}`, 7), /theirs is not exported/);
});

test('a project takes over an existing volume only with --allow adopt', async () => {
  const { muster } = await newCluster();
  await muster('run -d --volume blog_data:/data -- serve');
  write('moved/blog.yaml', 'kind: project\nname: blog\n');
  write(
    'moved/blog/compose.yaml',
    'services: {db: {command: serve, scale: 0, volumes: ["data:/data"]}}\nvolumes: {data: }',
  );
  const line = `apply -f ${at('moved/blog.yaml')}`;
  assert.match(await muster(line, 1), /`muster apply` with --allow adopt/);
  assert.match(await muster(`${line} --allow adopt`), /1 changed/);
});

test('the files of a project are recovered without replacing a file or following a link', async () => {
  const { cluster, post } = await newCluster();
  const others = ['env/app', 'kept', 'dangling', 'linked/app', '.profile', '../outside'];
  const files = {
    'compose.yaml': compose.replace(/volumes: .*/, `env_file: [${others.join(', ')}]`),
    '.env': 'DB=canary',
  };
  await post('projects', {
    name: 'lost',
    directory: at('lost'),
    files: { ...files, 'pw.txt': 'pw', ...Object.fromEntries(others.map((it) => [it, 'A=1'])) },
  });
  write('lost/kept', 'edited');
  mkdirSync(at('victim'));
  symlinkSync(at('victim'), at('lost/linked'));
  symlinkSync(at('victim/file'), at('lost/dangling'));
  const { code, stderr } = await runCli(['projects', 'files', 'lost', '--into', at('lost')], {
    home: cluster.home,
  });
  assert.equal(code, 1, stderr);
  assert.match(
    stderr,
    /secrets .*: lost_pw[^]*linked is a symbolic link[^]*outside is not written/,
  );
  assert.deepEqual(filesIn('lost'), { ...files, 'env/app': 'A=1', kept: 'edited' });
  assert.deepEqual(filesIn('victim'), {});
  assert.equal(statSync(at('lost/.env')).mode & 0o777, 0o600);
});
