/** Tests which path of a node a bind mount gets, and which permission it needs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Shares } from '../../../domain/nodes/shares.ts';
import { directory, translated } from '../testing/workspace.ts';
import { type BindOptions, hostPathFor } from './host-paths.ts';

const factsOf = (real: string, isNodeData = false) => ({
  real,
  exists: true,
  is_node_data: isNodeData,
  is_home: false,
  needs_bindfs: false,
});
const host = {
  isOrigin: true,
  stored: undefined,
  facts: new Map([
    [`${directory}/disk`, factsOf('/mnt/disk')],
    [`${directory}/trap`, factsOf('/etc/cron.d')],
    ['/home/ann', factsOf('/home/ann', true)],
  ]),
};
const other = { ...host, isOrigin: false };
const data = `${directory}/data`;
const readable = { directories: [directory] };
const stored = { paths: { [data]: 'write' }, unlocked: [], links: {} } as const;

const rows: readonly (readonly [string, string, BindOptions, Shares, string | undefined])[] = [
  ['an admin gets the real path', './data:/a', { host }, {}, `project ${data}`],
  ['a link is approved as its target', './disk:/a', { host }, {}, 'project /mnt/disk'],
  ['a link cannot hide a system directory', './trap:/a', { host }, {}, 'privileged /etc/cron.d'],
  [
    'a parent of an engine’s files is privileged',
    '/var/lib:/a:ro',
    { host },
    {},
    'privileged /var/lib',
  ],
  ...['/var/lib/containerd', '/var/lib/dpkg/info', '/root/.bashrc'].map(
    (path) =>
      [
        `writing to ${path} is privileged`,
        `${path}:/a`,
        { host },
        {},
        `privileged ${path}`,
      ] as const,
  ),
  [
    'application data is not privileged',
    '/var/lib/mysql:/a',
    { host },
    {},
    'project /var/lib/mysql',
  ],
  ['a system directory can be read', '/etc/ssl:/a:ro', { host }, {}, 'project /etc/ssl'],
  [
    'a parent of the data directory is privileged',
    '..:/a:ro',
    { host },
    {},
    'privileged /home/ann',
  ],
  ['a share needs no confirmation', './data:/a:ro', { host }, readable, `share ${data}`],
  ['a read-only share is no obstacle', './data:/a', { host }, readable, `project ${data}`],
  ['another node gets a copy', './data:/a', { host: other }, {}, undefined],
  ['an admin can choose a copy', './data:/a', { host, copies: true }, {}, undefined],
  [
    'a node directory replaces the local one',
    '../x:/a',
    { nodeDirectory: '/srv/a/' },
    {},
    'project /srv/x',
  ],
  [
    'an approved path stays in use',
    './data:/a',
    { host: { ...other, stored } },
    {},
    `project ${data}`,
  ],
  [
    'an admin gets an absolute path from any client',
    '/srv/a:/a',
    { host: other },
    {},
    'project /srv/a',
  ],
  ['other callers need a share', '/srv/a:/a', {}, {}, undefined],
];

for (const [name, mount, options, shares, expected] of rows) {
  test(name, () => {
    const { drafts } = translated(`services: {app: {image: a, volumes: ["${mount}"]}}`).scope;
    const bind = drafts.get('app')?.binds[0] ?? assert.fail('no bind mount');
    const found = hostPathFor(bind, shares, directory, options);
    assert.equal(found && `${found.permission} ${found.source}`, expected);
  });
}

test('data in a served share keeps its path, so that backups include it', () => {
  const named = {
    directories: ['/srv'],
    writable_directories: ['/srv'],
    named_directories: { lab: '/srv' },
  };
  const served = { ...named, served_directories: { '/srv': {} } };
  const options: BindOptions = { host: { facts: new Map(), isOrigin: true, stored: undefined } };
  // The other fields of a bind mount are not read.
  const bound = { source: '/srv/shop/data', access: 'either', isReadOnly: false } as never;
  assert.equal(hostPathFor(bound, served, '/srv/shop', options)?.source, '/srv/shop/data');
  assert.equal(hostPathFor(bound, named, '/srv/shop', options)?.source, 'lab/shop/data');
  assert.deepEqual(hostPathFor(bound, served, '/srv/shop', {}), {
    source: '/srv/shop/data',
    permission: 'share',
    share: 'lab',
  });
  const home = { ...named, served_directories: { '/srv': { users: ['user:ana'] } } };
  assert.deepEqual(
    hostPathFor(bound, home, '/srv/shop', options),
    hostPathFor(bound, {}, '/srv/shop', options),
  );
});
