/** Tests which path of a node a bind mount gets, and which permission it needs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Shares } from '../../../domain/nodes/shares.ts';
import { directory, translated } from '../testing/workspace.ts';
import { type BindOptions, hostPathFor } from './host-paths.ts';

const origin = {
  node_id: 'here',
  data_directory: '/home/ann/.muster',
  real_paths: { [`${directory}/disk`]: '/mnt/disk', [`${directory}/trap`]: '/etc/cron.d' },
};
const data = `${directory}/data`;
const readable = { directories: [directory] };
const confirmedFor = (project: string): Shares => ({
  project_paths: { [project]: { digest: '', paths: { [data]: 'write' } } },
});

const rows: readonly (readonly [string, string, BindOptions, Shares, string | undefined])[] = [
  ['the owner gets the real path', './data:/a', { origin }, {}, `project ${data}`],
  ['a link is confirmed as its target', './disk:/a', { origin }, {}, 'project /mnt/disk'],
  ['a link cannot hide a system directory', './trap:/a', { origin }, {}, 'privileged /etc/cron.d'],
  [
    'a parent of an engine’s files is privileged',
    '/var/lib:/a:ro',
    { origin },
    {},
    'privileged /var/lib',
  ],
  ...['/var/lib/containerd', '/var/lib/dpkg/info', '/root/.bashrc'].map(
    (path) =>
      [
        `writing to ${path} is privileged`,
        `${path}:/a`,
        { origin },
        {},
        `privileged ${path}`,
      ] as const,
  ),
  [
    'application data is not privileged',
    '/var/lib/mysql:/a',
    { origin },
    {},
    'project /var/lib/mysql',
  ],
  ['a system directory can be read', '/etc/ssl:/a:ro', { origin }, {}, 'project /etc/ssl'],
  [
    'a parent of the data directory is privileged',
    '..:/a:ro',
    { origin },
    {},
    'privileged /home/ann',
  ],
  ['a share needs no confirmation', './data:/a:ro', { origin }, readable, `share ${data}`],
  ['a read-only share is no obstacle', './data:/a', { origin }, readable, `project ${data}`],
  [
    'another node gets a copy',
    './data:/a',
    { origin: { ...origin, node_id: 'other' } },
    {},
    undefined,
  ],
  ['the owner can choose a copy', './data:/a', { origin, copies: true }, {}, undefined],
  [
    'a node directory replaces the local one',
    '../x:/a',
    { nodeDirectory: '/srv/a/' },
    {},
    'project /srv/x',
  ],
  ['a confirmed path stays in use', './data:/a', {}, confirmedFor('shop'), `project ${data}`],
  ['the path of another project is not used', './data:/a', {}, confirmedFor('blog'), undefined],
];

for (const [name, mount, options, shares, expected] of rows) {
  test(name, () => {
    const { drafts } = translated(`services: {app: {image: a, volumes: ["${mount}"]}}`).scope;
    const bind = drafts.get('app')?.binds[0] ?? assert.fail('no bind mount');
    const found = hostPathFor(
      bind,
      { id: 'here', shares },
      { project: 'shop', directory },
      options,
    );
    assert.equal(found && `${found.permission} ${found.source}`, expected);
  });
}
