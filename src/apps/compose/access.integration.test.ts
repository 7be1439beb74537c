/** Tests what a hostile Compose file gets without an approval, and how long an approval lasts. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import { ownedByCluster } from '../../lib/principals.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';
import type { VolumeRecord } from '../volumes/controller.ts';
import type { ProjectPlanView } from './api.ts';

const lookups: string[] = [];
const { cluster, client } = await startCluster({
  imageByDigest: async (name) => {
    lookups.push(name ?? '');
    return null;
  },
});
const admin = await cluster.key('admin');
const colleague = await cluster.key('admin');
const submitter = await cluster.key('submitter');
const nas = await cluster.join('nas');
const worker = new TestWorker(cluster, nas, { ...forServices, isolation_levels: [0, 1, 2, 3] });
after(worker.stayOnline());
await until('the node is online', () => cluster.nodeDirectory.find('nas').state === 'online');
worker.links
  .set('/srv/shop/cache', '/home/ann/.ssh')
  .set('/srv/shop/x', '/etc')
  .set('/srv/shop/a.sock', '/');

const image = `127.0.0.1:1/app@sha256:${'0'.repeat(64)}`;
const post = (path: string, json: object, key = admin) =>
  client.call('POST', `/api/v1/${path}`, { key, json });

function project(app: object, top: object = {}, directory = '/srv/shop') {
  const file = { services: { app: { image, ...app } }, ...top };
  return {
    directory,
    origin: { node_id: nas.nodeId, directory },
    files: { 'compose.yaml': JSON.stringify(file), key: 'chosen' },
    paths: { '.': { type: 'directory' }, Dockerfile: { type: 'file' } },
  };
}

async function accessOf(request: object, key = admin): Promise<string> {
  const { status, text, json } = await post('projects/plan', request, key);
  assert.equal(status, 200, text);
  const { access, problems, verdict }: ProjectPlanView = json.data;
  assert.deepEqual(problems, []);
  assert.equal(verdict, access.length > 0 ? 'needs_permissions' : 'deployable', text);
  return access.map(({ name }) => name).join(' ');
}

test('a file gets nothing outside its directory without an approval by name', async () => {
  await post('secrets', { name: 'RESTIC_PASSWORD', value: 'of the same admin' });
  const secret = (source: object) => ({ secrets: { s: { name: 'RESTIC_PASSWORD', ...source } } });
  const rows: readonly (readonly [string, object, object?, string?])[] = [
    ['', { volumes: ['./data:/a', '.:/b:ro'], build: '.' }],
    ['read:/root/.ssh', { volumes: ['/root/.ssh:/a:ro'] }],
    ['write:/srv/blog', { volumes: ['../blog:/a'] }],
    ['write:/home/ann/.ssh', { volumes: ['./cache:/a'] }],
    ['write:/etc', { volumes: ['./x:/a'] }],
    ['write:/', { volumes: ['/srv/shop/a.sock:/a'] }],
    ['write:/srv/shop', { volumes: ['.:/a'] }],
    ['write:/srv/shop/.git/hooks', { volumes: ['./.git/hooks:/a'] }],
    ['read:/home/ann/.ssh', { volumes: ['./.ssh:/a:ro'] }, {}, '/home/ann'],
    ['read:/var/run/docker.sock', { volumes: ['/var/run/docker.sock:/a:ro'] }],
    [
      'privileged cap_add:SYS_ADMIN host-pid',
      { privileged: true, cap_add: ['SYS_ADMIN'], pid: 'host' },
    ],
    ['write:/srv/shop/.envrc', { volumes: ['./.envrc:/a'] }],
    ['write:/srv/shop/key', { volumes: ['./key:/a'], env_file: 'key' }],
    ['', { secrets: ['s'] }, { secrets: { s: { file: 'key' } } }],
    ['secret:LATER', { secrets: ['s'] }, secret({ name: 'LATER', file: 'key' })],
    ['domain:a.example.org', { 'x-muster': { port: 80, domains: ['a.example.org'] } }],
    [
      'domain:a.example.org',
      { expose: [80], labels: ['traefik.http.routers.a.rule=Host(`a.example.org`)'] },
    ],
    ['host-network', { network_mode: 'host' }],
    ['host-network', { build: { context: '.', network: 'host' } }],
    ['volume:photos', { volumes: ['photos:/a'] }, { volumes: { photos: { external: true } } }],
    ['secret:RESTIC_PASSWORD', { secrets: ['s'] }, secret({ external: true })],
    ['secret:RESTIC_PASSWORD', { secrets: ['s'] }, secret({ file: 'key' })],
  ];
  for (const [expected, ...file] of rows) {
    assert.equal(await accessOf(project(...file)), expected);
    if (expected !== '')
      assert.equal((await post('projects', project(...file))).status, 403, expected);
  }
});

test('a service without an image needs approval beside the engine, but not in a sandboxed project', async () => {
  const mixed = project(
    {},
    { services: { app: { image }, helper: { command: ['true'] } } },
    '/srv/mixed',
  );
  assert.equal(await accessOf(mixed), 'no-image:mixed-helper');
  assert.equal(await accessOf(mixed, submitter), '');
  assert.equal((await post('projects', { ...mixed, services: ['helper'] })).status, 200);
  assert.equal(await accessOf({ ...mixed, services: ['app'] }), 'no-image:mixed-helper');
  for (const flags of [{ isolation: 'sandbox' }, {}, {}]) {
    assert.equal((await post('projects', { ...mixed, ...flags })).status, 200);
    assert.equal(cluster.services.find('mixed-app')?.spec.isolation, 'sandbox');
  }
  assert.equal(await accessOf({ ...mixed, isolation: 'container' }), 'no-image:mixed-helper');
  const built = { ...project({ build: '.' }, {}, '/srv/mixed'), isolation: 'sandbox' };
  assert.match((await post('projects', built)).text, /a build needs Docker/);
});

test('an exported file cannot choose the directory that needs no approval', async () => {
  const claim = {
    ...project({ volumes: ['./keys:/a'] }, {}, '/home/ann/.ssh'),
    name: 'claim',
    withheld: {},
  };
  assert.equal(await accessOf(claim), 'write:/home/ann/.ssh/keys');
});

test('an unapproved variable reaches no registry', async () => {
  const request = {
    ...project({ image: 'registry.example/$TOKEN', pull_policy: 'always' }, { name: 'leak' }),
    environment: { TOKEN: 'canary' },
    client_access: [{ name: 'env:TOKEN', description: '' }],
  };
  assert.equal(await accessOf(request), 'env:TOKEN');
  assert.equal((await post('projects', request)).status, 403);
  assert.doesNotMatch(lookups.join(), /canary/);
  await post('projects', { ...request, allow: ['env:TOKEN'] });
  assert.match(lookups.join(), /canary/);
});

test('an approval lasts, and only additions need another', async () => {
  const app = { volumes: ['./data:/data', '/srv/media:/media:ro'] };
  const request = { ...project(app), client_access: [{ name: 'env:TZ', description: '' }] };
  const allow = ['read:/srv/media', 'env:TZ', 'privileged'];
  assert.match(
    (await post('projects', { ...request, allow }, submitter)).text,
    /muster shares grant/,
  );
  assert.equal((await post('projects', { ...request, allow })).status, 200);
  assert.equal(await accessOf(request), '');
  assert.equal(await accessOf(request, colleague), 'env:TZ');
  const edit = (change: object) => ({
    ...project({ ...app, ...change }),
    name: 'shop',
    withheld: {},
  });
  assert.equal(await accessOf(edit({ volumes: [...app.volumes, './new:/new'] }), colleague), '');
  assert.equal(
    await accessOf(edit({ volumes: [...app.volumes, '/srv/media:/rw'] })),
    'write:/srv/media',
  );
  assert.equal(await accessOf(edit({ privileged: true })), 'privileged');
  assert.match((await post('projects', edit({}), submitter)).text, /PERMISSION_DENIED/);
});

test('a file in another directory does not get the volumes of a project by using its name', async () => {
  const blog = (directory: string) =>
    project({ volumes: ['db:/a'] }, { name: 'blog', volumes: { db: null } }, directory);
  assert.equal((await post('projects', blog('/srv/blog'))).status, 200);
  assert.equal(await accessOf(blog('/tmp/game')), 'adopt');
});

const placeVolume = (name: string, fields: Partial<VolumeRecord>) =>
  cluster.modules.volumes.volumes.place({
    ...ownedByCluster,
    name,
    nodeId: nas.nodeId,
    createdAt: 0,
    ...fields,
  });

const movedPathOf = (name: string, homeId: string) => ({
  name: `${name}-data`,
  source: `/srv/${name}/data`,
  project: name,
  homeId,
  isFile: false,
  isWritten: true,
});

test('a submitter cannot reach the files of a host path through a volume', async () => {
  await placeVolume('aside', { setAsideFrom: '/srv/vault/data' });
  await placeVolume('gone-data', { movedPath: movedPathOf('gone', nas.nodeId) });
  for (const name of ['aside', 'gone-data']) {
    const task = { command: ['ls'], volumes: { [name]: '/a' }, queue_if_unsatisfiable: true };
    const responses = [
      await post('tasks', task, submitter),
      await post('grants', { kind: 'volume', name, grantee: 'user:olga' }, submitter),
      await client.call('GET', `/api/v1/volumes/${name}/archive`, { key: submitter }),
    ];
    for (const { text } of responses) assert.match(text, /PERMISSION_DENIED/);
    assert.equal((await post('tasks', task)).status, 201);
  }
});

test('a path is not mounted again while a volume on another node has its newest files', async () => {
  assert.equal((await post('projects', project({}, {}, '/srv/wiki'))).status, 200);
  const movedPath = movedPathOf('wiki', nas.nodeId);
  await placeVolume(movedPath.name, { movedPath, nodeId: 'other', project: { name: 'wiki' } });
  const request = project({ volumes: ['./data:/a'] }, {}, '/srv/wiki');
  assert.match((await post('projects', request)).text, /newest files .* volume wiki-data/);
  assert.equal((await post('projects', { ...request, allow: ['storage-change'] })).status, 200);
  assert.equal((await post('projects', request)).status, 200);
});

test('a volume of a removed node’s path can return to the machine that replaces it', async () => {
  const { volumes } = cluster.modules.volumes;
  const { services } = cluster.modules.services;
  const request = project({ volumes: ['./data:/a'] }, {}, '/srv/mail');
  assert.equal((await post('projects', request)).status, 200);
  const stored = services.findProject('mail') ?? assert.fail();
  const hosts = { removed: stored.hosts?.[nas.nodeId] ?? assert.fail() };
  await services.saveProject('mail', { ...stored, hosts }, {}, commitWith());
  const movedPath = movedPathOf('mail', 'removed');
  await placeVolume(movedPath.name, { movedPath, project: { name: 'mail' } });
  const homeAfter = async (fields: object) => {
    const { status, text } = await post('projects', { ...request, ...fields });
    assert.equal(status, 200, text);
    return volumes.find(movedPath.name)?.movedPath?.homeId;
  };
  assert.equal(await homeAfter({ withheld: {} }), 'removed');
  assert.equal(await homeAfter({}), nas.nodeId);
  assert.deepEqual(services.findProject('mail')?.hosts?.[nas.nodeId]?.paths, {
    [movedPath.source]: 'write',
  });
});
