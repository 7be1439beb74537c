/** Tests who owns the work that an admin restores, and what a forged backup gets. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { storageNode, untilEnded } from '../testing.ts';

const { cluster, client } = await startCluster();
const node = await storageNode(cluster, 'nas');
const { volumes } = cluster.modules.volumes;
const anna = await cluster.login('anna', 'admin');
const bob = await cluster.login('bob');
const post = (key: string, path: string, json: object = {}) =>
  client.call('POST', `/api/v1/${path}`, { key, json });

/** Sends a request that must succeed, and waits for the operation that it starts, if any. */
async function complete(key: string, path: string, json?: object): Promise<string> {
  const { status, text, json: body } = await post(key, path, json);
  assert.equal(status, 200, text);
  if (!path.startsWith('applications/')) return text;
  const { id }: { id: string } = body.data;
  const ended = await untilEnded(client, key, id);
  assert.equal(ended.error, null);
  return ended.warnings.join();
}

await complete(anna, 'secrets', { name: 'RESTIC_PASSWORD', value: 'pw' });
await complete(bob, 'services', {
  name: 'original',
  spec: { command: ['db'], volumes: { 'original-data': '/data' } },
});
await until('the volume exists', () => volumes.findUsed('original-data'));
await complete(anna, 'applications/original/backup', { to: '/repo' });
const [[snapshot = '', manifest = ''] = []] = node.manifests;

/** Turns the backup into that of a service that the cluster has lost. */
function lose(name: string, edit = (text: string) => text) {
  node.manifests.set(snapshot, edit(manifest.replaceAll('original', name)));
  return `applications/${name}/restore`;
}

const from = 'nas:/repo';
const ownersOf = (name: string, volume = `${name}-data`) => [
  cluster.services.find(name)?.owner,
  volumes.find(volume)?.owner,
];

async function approvalsFor(path: string, repository = from): Promise<string[]> {
  const { text } = await post(anna, path, { from: repository });
  const names = [...text.matchAll(/--allow ([^ "]+)/g)].map(([, name = '']) => name);
  const approvals: { name: string }[] = JSON.parse(text).approvals ?? [];
  assert.deepEqual(
    approvals.map(({ name }) => name),
    names,
  );
  return names;
}

test("a submitter still controls a service after an admin's restore", async () => {
  for (let round = 0; round < 2; round++) {
    assert.match(await complete(anna, lose('db'), { from }), /db belongs to user:bob/);
    assert.deepEqual(ownersOf('db'), ['user:bob', 'user:bob']);
    await complete(bob, 'services/db/restart');
  }
});

test('a missing owner is created once, and a namesake needs approval', async () => {
  for (const name of ['wiki', 'forum']) {
    await complete(
      anna,
      lose(name, (text) => text.replaceAll('user:bob', 'user:carl')),
      { from },
    );
    assert.deepEqual(ownersOf(name), ['user:carl', 'user:carl']);
  }
  assert.equal(cluster.modules.accounts.users.get('carl').role, 'submitter');
  const path = lose('chat', (text) => text.replace('user:bob/', 'user:bob/1'));
  assert.deepEqual(await approvalsFor(path), ['owner:bob']);
  await complete(anna, path, { from, allow: ['owner:bob'] });
});

test('one error lists the access, addresses and grants that the owner lacks', async () => {
  await complete(anna, 'secrets', { name: 'TOKEN', value: 'x' });
  const fields = {
    secrets: { TOKEN: 'TOKEN' },
    caches: ['pip'],
    ports: { smtp: { number: 2525, publish: 25 } },
    project_network: { project: 'edge', names: ['spy'], networks: ['default'] },
  };
  const path = lose('mail', (text) =>
    text.replace('"command":', `${JSON.stringify(fields).slice(1, -1)},$&`),
  );
  const allow = await approvalsFor(path);
  assert.deepEqual(allow, [
    'secret:TOKEN',
    'network-of:edge',
    'cache:pip',
    'port:25',
    'grant:read:secret:TOKEN',
  ]);
  await complete(anna, path, { from, allow });
  await complete(bob, 'services/mail/restart');
});

test('a project keeps its owner, with its secrets and files', async () => {
  const db = {
    image: `db@sha256:${'a'.repeat(64)}`,
    volumes: ['data:/data'],
    secrets: ['key'],
    configs: ['ini'],
  };
  const file = {
    services: { db },
    volumes: { data: {} },
    secrets: { key: { file: 'key' } },
    configs: { ini: { content: 'a=1' } },
  };
  await complete(bob, 'projects', {
    name: 'shop',
    files: { 'compose.yaml': JSON.stringify(file), key: 'x' },
  });
  await until('the volume exists', () => volumes.findUsed('shop_data'));
  await complete(anna, 'applications/shop/backup', { to: '/projects' });
  for (const [id, text] of node.manifests)
    node.manifests.set(id, text.replaceAll('shop', 'blog').replaceAll('user:bob', 'user:dora'));
  for (let round = 0; round < 2; round++)
    await complete(anna, 'applications/blog/restore', { from: 'nas:/projects' });
  assert.deepEqual(ownersOf('blog-db', 'blog_data'), ['user:dora', 'user:dora']);
  assert.equal(cluster.modules.secrets.secrets.find('blog_key')?.owner, 'user:dora');
});

test("an admin's own backup gets new domains, models and links only with approval", async () => {
  const spec = { command: ['web'], ports: { http: {} }, volumes: { 'site-data': '/data' } };
  await complete(anna, 'services', { name: 'site', spec, domains: ['site.example.org'] });
  const web = { image: `web@sha256:${'a'.repeat(64)}`, ports: ['80'], volumes: ['data:/data'] };
  // A member of the project's network cannot have links.
  const job = { image: web.image, network_mode: 'none' };
  const files = {
    'compose.yaml': JSON.stringify({ services: { web, job }, volumes: { data: {} } }),
  };
  await complete(anna, 'projects', {
    name: 'store',
    files,
    gateway: { domains: ['store.example.org'] },
  });
  await until(
    'the volumes exist',
    () => volumes.findUsed('site-data') && volumes.findUsed('store_data'),
  );
  for (const name of ['site', 'store']) {
    await complete(anna, `applications/${name}/backup`, { to: `/${name}` });
    await complete(anna, `applications/${name}/restore`, { from: `nas:/${name}` });
  }
  for (const [id, text] of node.manifests) {
    if (!text.includes('.example.org')) continue;
    const forged = JSON.parse(text);
    for (const member of forged.definition.running ?? []) {
      if (member.key === 'job') member.spec.links = { site: 80, later: 80, 'store-web': 80 };
    }
    const { service, project } = forged.definition;
    if (service)
      Object.assign(service, { models: ['chat'], spec: { ...spec, links: { later: 80 } } });
    else Object.assign(project.service_settings.web, { models: ['code'], auth: {} });
    node.manifests.set(
      id,
      `${JSON.stringify(forged).replaceAll('.example.org', '.example.net')}\n`,
    );
  }
  assert.deepEqual(await approvalsFor('applications/site/restore', 'nas:/site'), [
    'service:later',
    'domain:site.example.net',
    'model:chat',
  ]);
  assert.deepEqual(await approvalsFor('applications/store/restore', 'nas:/store'), [
    'service:site',
    'service:later',
    'domain:store.example.net',
    'model:code',
  ]);
});
