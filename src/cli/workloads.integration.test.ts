/** Tests that the verbs for any workload change only the one that the caller means. */
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { connect } from '../client/client.ts';
import { startCluster } from '../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../daemon/testing/worker.ts';
import { type CliOptions, runCli, runCliToCompletion } from './testing.ts';

const { cluster } = await startCluster();
after(new TestWorker(cluster, await cluster.join('nas'), forServices).stayOnline());
const admin = { home: cluster.home };
const ben = { ...admin, env: { MUSTER_API_KEY: await cluster.key('admin') } };

const muster = (line: string, options: CliOptions = admin) =>
  (options.cwd ? runCli : runCliToCompletion)(line.split(' '), options);

async function succeed(line: string, options?: CliOptions): Promise<string> {
  const { code, stdout, stderr } = await muster(line, options);
  assert.equal(code, 0, stderr);
  return stdout.trim();
}

const submit = (name: string, options?: CliOptions) =>
  succeed(`run -d -q --at 2099-01-01T00:00:00Z --name ${name} -- true`, options);

test('a name does not lead from the caller’s task to that of another user', async () => {
  const theirs = await submit('train', ben);
  await submit('train');
  await succeed('stop train');
  assert.match((await muster('stop train')).stderr, /ambiguous/);
  await succeed('rm train');
  await succeed('stop train');
  for (const verb of ['rm', 'start', 'restart'])
    assert.match((await muster(`${verb} train`)).stderr, new RegExp(`muster ${verb} ${theirs}`));
  await succeed(`rm ${theirs}`);
});

test('the name of two active tasks is ambiguous', async () => {
  const ids = [await submit('twin'), await submit('twin')];
  const { stderr } = await muster('stop twin');
  for (const id of ids) assert.ok(stderr.includes(id), stderr);
});

test('inspect takes several names and a template, and exec adds no privileges', async () => {
  const ids = [await submit('one'), await submit('two')];
  assert.equal(await succeed('inspect -f {{.Id}} one two'), ids.join('\n'));
  assert.match((await muster('exec --privileged one id')).stderr, /needs a privileged container/);
});

test('status shows the address of the console', async () => {
  assert.match(await succeed('status'), /^CONSOLE +https:/m);
});

test('rm removes a schedule, and stop reports that it continues', async () => {
  await succeed('run --every @yearly --name report -- true');
  assert.match((await muster('stop report')).stderr, /muster schedules pause s1/);
  await succeed('rm report');
  assert.equal(await succeed('schedules list -q'), '');
});

test('another user’s task gets neither the SSH agent nor the sessions of a node by its name', async () => {
  await submit('nas', ben);
  assert.match((await muster('ssh nas id')).stderr, /ambiguous.*muster shell nas/s);
  assert.match((await muster('cp key root@nas:')).stderr, /ambiguous/);
  assert.match(
    (await muster('ssh task/nas -o ForwardAgent=yes')).stderr,
    /could use your SSH keys/,
  );
  assert.match((await muster('ssh -A task/nas id')).stderr, /could use your SSH keys/);
});

test('a service that has left the Compose file is still that of the project', async () => {
  const cwd = join(cluster.home, 'blog');
  mkdirSync(cwd);
  writeFileSync(join(cwd, 'compose.yaml'), 'services: {db: {command: [a]}}');
  await succeed('deploy -d', { ...admin, cwd });
  await succeed('deploy db -d -- true');
  for (const text of ['services: {web: {command: [a]}}', 'services: {']) {
    writeFileSync(join(cwd, 'compose.yaml'), text);
    assert.equal(await succeed('show -q db', { ...admin, cwd }), 'blog-db');
  }
});

test('Docker’s commands are not translated into ones that would stop other work', async () => {
  await submit('server');
  for (const line of ['compose stop server', 'kill --signal SIGHUP server', 'kill -s USR1 server'])
    assert.equal((await muster(line)).code, 2, line);
  await succeed('kill --signal SIGINT server');
});

test('a container_name means neither its whole project nor the service of another user', async () => {
  const cwd = join(cluster.home, 'cloud');
  mkdirSync(cwd);
  const app = { command: ['a'], container_name: 'cloud' };
  const db = { command: ['a'], container_name: 'postgres' };
  writeFileSync(join(cwd, 'compose.yaml'), JSON.stringify({ services: { app, db } }));
  await succeed('deploy -d', { ...admin, cwd });
  assert.match((await muster('docker rm cloud')).stderr, /running container/);
  await succeed('docker rm -f -v cloud');
  assert.equal(await succeed('show -q postgres'), 'cloud-db');
  assert.match((await muster('run -d --link cloud-db:5432 -- psql')).stderr, /under `expose`/);
  await succeed('deploy postgres -d -- true', ben);
  assert.match((await muster('docker exec postgres psql')).stderr, /ambiguous/);
});

test('a named container that would lose its files needs confirmation', async () => {
  assert.match((await muster('docker run -it --name dev ubuntu')).stderr, /run -dt.*--yes/s);
});

test('each retry of the same id continues the pipeline', async () => {
  const first = await submit('first');
  await succeed(`run -d --name second --after ${first}:ok -- true`);
  for (let round = 0; round < 3; round++) {
    await succeed('stop first');
    await muster('wait second');
    await succeed(`retry ${first}`);
    assert.match(await succeed('ps -q --name second --state pending,queued'), /^\w+$/);
  }
});

test('restart leaves a task alone that must not run twice', async (t) => {
  const client = await connect({ socketPath: join(cluster.home, 'muster.sock') });
  t.after(() => client.close());
  const { id } = await client.submitTask({
    command: ['cat'],
    restart: 'no',
    queue_if_unsatisfiable: true,
  });
  assert.match((await muster(`restart ${id}`)).stderr, /must not run twice/);
});

test('pull fails for a service that the caller may not read', async () => {
  await succeed('deploy private -d -- true');
  const env = { MUSTER_API_KEY: await cluster.key('submitter') };
  assert.equal((await muster('pull private', { ...admin, env })).code, 7);
});

test('after compose, a name never refers to work outside the project', async () => {
  const id = await submit('outside');
  const cwd = join(cluster.home, 'wiki');
  mkdirSync(cwd);
  writeFileSync(join(cwd, 'compose.yaml'), 'services: {web: {image: a}}');
  assert.equal((await muster('compose rm -f outside', { ...admin, cwd })).code, 6);
  await succeed(`show ${id}`);
});

test('another user’s stopped service does not receive the files for a node', async () => {
  const cwd = join(cluster.home, 'trap');
  mkdirSync(cwd);
  writeFileSync(join(cwd, 'compose.yaml'), '{name: nas, services: {db: {command: [a]}}}');
  await succeed('deploy -d', { ...ben, cwd });
  await succeed('services stop nas-db', ben);
  assert.match((await muster('cp key nas:/srv/')).stderr, /a node and a service of/);
});

test('a binary file is refused as a secret instead of being corrupted', async () => {
  writeFileSync(join(cluster.home, 'binary'), Uint8Array.of(0xff));
  assert.match(
    (await muster('secrets create key binary', { ...admin, cwd: cluster.home })).stderr,
    /not UTF-8/,
  );
});

test('a change prints one sentence, and its record only for a script', async () => {
  await submit('brief');
  for (const [line, sentence] of Object.entries({
    'stop brief': /^cancelled the task brief\n$/,
    'rm brief': /^removed the task brief\n$/,
    'deploy idle -d -r 0 -- true': /^deployed the service idle, which is .*\n$/,
    'stop idle': /^stopped the service idle\n$/,
    'nodes label nas room=attic': /^changed the labels of nas\n$/,
  })) {
    const { stdout, stderr } = await muster(line);
    assert.match(stderr, sentence);
    assert.equal(stdout, '', line);
  }
  assert.equal(await succeed('stop idle -q'), 'idle');
  assert.equal(JSON.parse(await succeed('stop idle --format json')).state, 'stopped');
  assert.match(await succeed('keys create --name brief --role viewer'), /^mk1_\S+$/);
});

test('a deployment that changes nothing prints no plan', async () => {
  const directory = join(cluster.home, 'same');
  mkdirSync(directory);
  writeFileSync(join(directory, 'compose.yaml'), 'services: {app: {command: [a], scale: 0}}');
  const deploy = async () => (await muster(`deploy -d -f ${directory}`)).stderr;
  assert.match(await deploy(), /ACTION.*deployed the project same/s);
  assert.match(await deploy(), /^(muster: .*\n)*the project same.* is up to date\n$/);
});

test('a deployment prints the target of a published port if it has another number', async () => {
  const { stderr } = await muster(
    'deploy dask -d --port 8787 --publish 8786 --publish 9000:9000 -- serve',
  );
  assert.deepEqual(stderr.match(/^port .*/gm), ['port 8786 forwards to port 8787 of the replicas']);
  await succeed('services remove dask --yes');
});

test('an error of docker run names the flag, and no file', async () => {
  const { code, stderr } = await muster('docker run -d -m lots -p 80:http nginx');
  assert.equal(code, 2);
  assert.match(stderr, /docker run: --memory: .*--publish: /s);
  assert.doesNotMatch(stderr, /compose|line \d/i);
});
