/** Tests that services, projects and schedules change only as planned and confirmed. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { runCliToCompletion } from '../../cli/testing.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';

let digest: string | null = 'a';
const { cluster, client } = await startCluster({
  imageByDigest: async (name) => (name && digest ? `${name}@sha256:${digest.repeat(64)}` : null),
});
after(new TestWorker(cluster, await cluster.join('nas'), forServices).stayOnline());
const key = await cluster.key('admin');
const post = (path: string, json: object) => client.call('POST', `/api/v1/${path}`, { key, json });
await post('secrets', { name: 'PW', value: 'x' });

async function muster(line: string, expected = 0): Promise<string> {
  const { code, stdout, stderr } = await runCliToCompletion(line.split(' '), {
    home: cluster.home,
  });
  assert.equal(code, expected, `${line}: ${stdout}${stderr}`);
  return stdout + stderr;
}
const idIn = (output: string) => /--plan (\S+)/.exec(output)?.[1];

test('deploying a service again drops a volume, a secret or sign-in only with confirmation', async () => {
  const deploy = 'deploy admin -d -r 0 --port http';
  await muster(`${deploy} --auth --volume adm:/data --secret PW --env A=canary -- serve`);
  const refusal = await muster(`${deploy} --no-auth -- serve`, 7);
  assert.match(
    refusal,
    /- env\.A: \(hidden\)[^]*volume adm of admin; the secret PW of admin; the sign-in/,
  );
  assert.equal((await post('services/admin/update', { auth: null })).status, 409);
  assert.match(await muster('services show admin'), /PW\n.*adm:\/data/);
  await muster('services update admin -d --unset env.A');
  await muster(`${deploy} --yes -- serve`);
  const history = await muster('services history admin');
  assert.match(
    history,
    /- secrets\.PW[^]*update admin \(\S+\)\n {2}- env\.A: \(hidden\)[^]*create admin/,
  );
});

test('an update replaces the inputs and the package files of a service separately', async (t) => {
  const directory = join(cluster.home, 'worker');
  mkdirSync(join(directory, 'lib'), { recursive: true });
  for (const name of ['x', 'y', 'a.py', 'b.py', 'lib/setup.py'])
    writeFileSync(join(directory, name), '');
  writeFileSync(join(directory, 'environment.yml'), 'dependencies: [jq]');
  writeFileSync(join(directory, 'requirements.txt'), './lib');
  const cwd = process.cwd();
  process.chdir(directory);
  t.after(() => process.chdir(cwd));
  const expectInputs = async (flags: string, expected: string) => {
    await muster(`services update w -d --yes ${flags}`);
    const { spec } = JSON.parse(
      (await client.call('GET', '/api/v1/services/w', { key })).text,
    ).data;
    const paths = [...(spec.inputs ?? []), ...(spec.input_directories ?? [])].map((it) => it.path);
    assert.equal(paths.join(' ').replaceAll('.muster-packages/', '@'), expected, flags);
  };
  await muster('deploy w -d -r 0 --queue-if-unsatisfiable --packages jq --input x -- serve');
  await expectInputs('--packages requirements.txt', 'x @requirements.txt @lib');
  await expectInputs('--input y', 'y @requirements.txt @lib');
  await expectInputs('--packages environment.yml', 'y @environment.yml');
  await expectInputs('--unset inputs', '@environment.yml');
  await expectInputs('-- python3 a.py', 'a.py @environment.yml');
  await expectInputs('-- python3 b.py', 'b.py @environment.yml');
  await expectInputs('--packages jq', 'b.py');
  await expectInputs('--packages requirements.txt --input x', 'x @requirements.txt @lib');
  await expectInputs('--unset packages', 'x');
});

test('--packages rejects a local file of an unsupported kind', async (t) => {
  const cwd = process.cwd();
  process.chdir(cluster.home);
  t.after(() => process.chdir(cwd));
  const deploy = 'deploy p -r 0 --queue-if-unsatisfiable --dry-run --packages';
  for (const name of ['poetry.lock', 'Pipfile', 'jq']) writeFileSync(name, '');
  for (const name of ['poetry.lock', 'Pipfile'])
    assert.match(await muster(`${deploy} ${name} -- serve`, 2), /not support the file[^]*uv\.lock/);
  await muster(`${deploy} jq,r-data.table,conda:poetry.lock -- serve`);
});

test('a plan fails if the service or its image has changed since', async () => {
  const deploy = 'deploy db -d --queue-if-unsatisfiable --image postgres:15';
  await muster(deploy);
  const kept = await muster(`${deploy} --dry-run`);
  assert.match(kept, /^keep service db/);
  digest = 'b';
  assert.match(await muster(`${deploy} --plan ${idIn(kept)}`, 1), /out of date/);
  const change = { change: { env: { A: '1' } } };
  const planned = async () => ({
    ...change,
    plan_id: JSON.parse((await post('services/db/plan', change)).text).data.plan_id,
  });
  const stale = await planned();
  assert.match(await muster('services update db -d --pull'), /image_digest: sha256:a+ → sha256:b+/);
  assert.equal((await post('services/db/update', stale)).status, 409);
  const fresh = await planned();
  for (const attempt of ['first', 'repeated'])
    assert.match((await post('services/db/update', fresh)).text, /"version":3/, attempt);
});

test('a project has the same diff, confirmation and plan id', async () => {
  const directory = join(cluster.home, 'shop');
  mkdirSync(directory);
  const secrets = { PW: { external: true } };
  const text = (app: object) =>
    JSON.stringify({ services: { app: { command: 'serve', scale: 0, ...app } }, secrets });
  const deploy = `deploy -d -f ${directory}`;
  writeFileSync(join(directory, 'compose.yaml'), text({ secrets: ['PW'] }));
  await muster(`${deploy} --allow secret:PW`);
  writeFileSync(join(directory, 'compose.yaml'), text({ restart: 'always' }));
  assert.match(await muster(deploy, 7), /drops the secret PW of shop-app.*--yes/);
  const plan = await muster(`${deploy} --dry-run --yes`);
  assert.match(plan, /Changes to app:\n {2}~ restart: no → always\n {2}- secrets\.PW/);
  await muster('services update shop-app -d --env A=1');
  assert.match(await muster(`${deploy} --yes --plan ${idIn(plan)}`, 1), /out of date/);
  const request = { name: 'shop', files: { 'compose.yaml': text({ secrets: ['PW'] }) } };
  assert.match((await post('projects', { ...request, plan_id: idIn(plan) })).text, /out of date/);
  await muster(`${deploy} --yes --plan ${idIn(await muster(`${deploy} --dry-run --yes`))}`);
  assert.match(await muster('projects history shop'), /- env\.A[^]*\+ env\.A/);
});

test('an edit reverts a later deployment only with a confirmation of that deployment', async () => {
  const edit = (command: string, more = {}, path = 'projects') => {
    const text = JSON.stringify({ services: { app: { command, scale: 0 } } });
    return post(path, { name: 'tabs', files: { 'compose.yaml': text }, ...more });
  };
  await edit('original');
  const { revision } = (await client.call('GET', '/api/v1/projects/tabs/source', { key })).json
    .data;
  assert.equal((await edit('first', { revision })).status, 200);
  assert.match((await edit('second', { revision })).text, /deployed during this edit/);
  const { losses } = (await edit('second', { revision }, 'projects/plan')).json.data;
  assert.equal((await edit('second', { revision, confirmed_losses: losses })).status, 200);
});

test('repeating a schedule’s name replaces it, and moves its next run', async () => {
  await muster('run --every @hourly --zone UTC --name nightly --secret PW -- work');
  const again = 'run --every @yearly --zone UTC --name nightly';
  assert.match(await muster(`${again} -- work`, 7), /~ cron: @hourly → @yearly/);
  await muster(`${again} --yes -- work`);
  assert.match(await muster('schedules show nightly'), /cron:? +@yearly/i);
  const json = { cron: '@daily', spec: { name: 'nightly', command: ['other'] } };
  assert.match((await post('schedules', json)).text, /drops the definition of nightly by/);
  const [only, ...others] = JSON.parse(await muster('schedules list --format json'));
  assert.match(only.next_at, /-01-01T00:00/);
  assert.deepEqual(others, []);
});

test('an image is outdated until it is pulled, and a failed lookup does not count as current', async () => {
  assert.match(await muster('services outdated'), /db .* current/);
  digest = 'c';
  assert.equal(await muster('services outdated --cached -q'), '');
  assert.equal(await muster('services outdated -q'), 'db\n');
  const other = await client.call('GET', '/api/v1/image-updates', {
    key: await cluster.key('submitter'),
  });
  assert.match(other.text, /"images":\[\]/);
  await muster('services update db -d --pull');
  assert.match(await muster('services outdated --cached --every @yearly'), /current[^]*next check/);
  digest = null;
  assert.match(await muster('services outdated'), /unknown.*unreachable/);
  assert.doesNotMatch(await muster('services outdated --every off'), /next check/);
});
