/** Sends one tree with every kind of file and metadata through every path that copies files. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { missingPackages } from '../../setup/system-packages.js';
import { makeImage } from '../../support/images.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const missing = missingPackages([
  'acl',
  'attr',
  'busybox',
  'python3',
  'rclone',
  'restic',
  'rsync',
  'runc',
]);
const skip = missing.length > 0 && `not installed: ${missing.join(', ')}`;
const script = readFileSync(join(import.meta.dirname, '../../support/file-tree.sh'), 'utf8');

const compare = ['--dry-run', '--checksum', '--delete', '--itemize-changes'];
const devicesAndSockets = ['block-device', 'character-device', 'socket'];
const notTaskFiles = [...devicesAndSockets, 'fifo', 'outer-link'];
const excluding = (names: readonly string[]) => [
  '--delete-excluded',
  ...names.map((name) => `--exclude=${name}`),
];

function assertReported(messages: string, names: readonly string[]): void {
  for (const name of names) assert.ok(messages.includes(`special/${name}`), `${name}: ${messages}`);
}

describe('file metadata', { skip }, () => {
  let bed: TestBed;
  let node: MusterNode;
  let nas: MusterNode;
  let project: string;
  let tree: string;
  let downloads = 0;

  useTestBed(async (given) => {
    bed = given;
    [node, nas] = await bed.cluster(['first', 'nas']);
    project = await bed.sharedDirectory('project');
    tree = join(project, 'tree');
    execFileSync('sh', ['-c', `mkdir tree; cd tree\n${script}`], { cwd: project });
    await (await node.client()).request('POST /secrets', { name: 'RESTIC_PASSWORD', value: 'pw' });
  });

  async function muster(...args: readonly string[]) {
    const ended = await node.muster(args, { cwd: project });
    assert.equal(ended.exitCode, 0, ended.stderr);
    return ended;
  }
  function assertSame(copy: string, ...flags: readonly string[]): void {
    assert.equal(String(execFileSync('rsync', [...compare, ...flags, `${tree}/`, `${copy}/`])), '');
    assert.equal(statSync(join(copy, 'plain/file')).mtimeMs, 1_000_000_000_250);
    assert.ok(statSync(join(copy, 'plain/sparse')).blocks < 4096, 'the hole was filled');
  }
  const assertTaskFiles = (copy: string) =>
    assertSame(copy, '-rltE', '--omit-link-times', ...excluding(notTaskFiles));
  const assertVolume = ({ home }: MusterNode, name: string) =>
    assertSame(
      join(home, 'attempts/volumes', name, 'files'),
      '-aHAXS',
      ...excluding(devicesAndSockets),
    );

  /** Runs a task, compares its output directory with the tree, and returns the messages. */
  async function roundTrip(output: string, flags: readonly string[], command = 'true') {
    const into = await bed.sharedDirectory(`download-${downloads++}`);
    const { stderr } = await muster(
      'run',
      '--no-stdin',
      ...flags,
      '--output',
      output,
      '--output-dir',
      into,
      '--',
      'sh',
      '-c',
      command,
    );
    assertTaskFiles(join(into, output));
    assert.equal(statSync(join(into, output, 'special/setuid')).mode & 0o7000, 0);
    return stderr;
  }

  test('inputs and synced files return as outputs', async () => {
    for (const flags of [['--input', 'tree'], ['--sync']])
      assertReported(await roundTrip('tree', flags), notTaskFiles);
  });

  test('outputs in an archive keep their metadata, and omissions are reported', async () => {
    const command =
      'mkdir special; cd special; touch $(seq 2600); mkfifo fifo; ln -s /etc outer-link';
    assertReported(await roundTrip('tree', ['--sync', '--output', 'special'], command), [
      'fifo (',
      'outer-link (',
    ]);
  });

  test('an environment keeps its metadata, and its changes to synced files', async () => {
    writeFileSync(join(project, 'config'), 'old');
    const setup = ['--sync', '--setup', 'cp -a tree built; echo new >config'];
    await roundTrip('built', setup, 'grep new config');
    await muster(
      'run',
      '--sync',
      '--cache',
      'c',
      '--setup',
      'echo new >config',
      '--',
      'grep',
      'new',
      'config',
    );
    const { stderr } = await node.muster(
      ['run', '--sync', '--setup', 'mv config other', '--', 'true'],
      { cwd: project },
    );
    assert.match(stderr, /deleted the synced file config/);
  });

  test('a checkpoint is restored and downloaded with its metadata', async () => {
    const flags = ['--name', 'saver', '--sync', '--checkpoint', 'ckpt', '--retries', '1'];
    await roundTrip('ckpt/tree', flags, '[ -d ckpt/tree ] || ! cp -a tree ckpt');
    const into = await bed.sharedDirectory('checkpoint');
    await muster('fetch', 'saver', 'ckpt/tree/plain/link', '--into', into);
    assert.equal(readFileSync(join(into, 'ckpt/tree/plain/link'), 'utf8'), 'text\n');
    await muster(
      'run',
      '--name',
      'resumed',
      '--checkpoint',
      'ckpt',
      '--resume',
      'saver',
      '--',
      'true',
    );
    await muster('fetch', 'resumed', '--into', into);
    assertTaskFiles(join(into, 'ckpt/tree'));
  });

  test('the files of a running task are downloaded with their metadata', async () => {
    const id = (
      await muster('run', '--detach', '-q', '--sync', '--', 'sleep', '600')
    ).stdout.trim();
    const into = await bed.sharedDirectory('running');
    await node.untilTask(id, 'is running', ({ state }) => state === 'running');
    await muster('fetch', id, 'tree', '--into', into);
    await muster('cancel', id);
    // The header of an archive has whole seconds.
    utimesSync(join(into, 'tree/plain/file'), 0, 1_000_000_000.25);
    assertTaskFiles(join(into, 'tree'));
  });

  test('a new time prevents neither reuse nor a cached environment', async () => {
    const random = 'cat note /proc/sys/kernel/random/uuid';
    writeFileSync(join(project, 'note'), '');
    const common = ['run', '--no-stdin', '--on', 'first', '--sync', '--input', 'note'];
    const results = async () => [
      (await muster(...common, '--reuse', '--', 'sh', '-c', random)).stdout,
      (await muster(...common, '--setup', `${random} >id`, '--', 'cat', 'id')).stdout,
    ];
    const before = await results();
    utimesSync(join(project, 'note'), 5, 5);
    assert.deepEqual(await results(), before);
  });

  test('a volume is imported, exported and moved', async () => {
    const archive = join(bed.directory, 'tree.tar');
    execFileSync('tar', ['-cSf', archive, '--xattrs', '--acls', '--warning=none', '-C', tree, '.']);
    const { stderr } = await muster('volumes', 'import', 'data', archive, '--on', 'nas');
    assertReported(stderr, ['block-device', 'character-device']);
    assertVolume(nas, 'data');
    // A privileged container can create what an import omits.
    execFileSync('rsync', ['-aHAXS', `${tree}/`, join(nas.home, 'attempts/volumes/data/files')]);
    assertReported((await muster('volumes', 'export', 'data', archive)).stderr, ['socket']);
    await muster('volumes', 'import', 'copy', archive, '--on', 'nas');
    await muster('volumes', 'move', 'copy', 'first');
    assertVolume(node, 'copy');
  });

  for (const repository of ['nas', 'first'])
    test(`a backup on ${repository} is restored on either node`, async () => {
      assertReported((await muster('volumes', 'backup', 'data', '--to', repository)).stderr, [
        'socket',
      ]);
      for (const target of [nas, node]) {
        const name = `${repository}-${target.name}`;
        const { stderr } = await muster(
          'volumes',
          'restore',
          'data',
          '--into',
          name,
          '--on',
          target.name,
        );
        assertReported(stderr, ['block-device', 'character-device']);
        assertVolume(target, name);
      }
    });

  test('backup settings that cannot work do not replace the saved ones', async () => {
    await (await node.client()).request('POST /secrets', { name: 'WRONG', value: 'wrong' });
    const { stderr } = await node.muster([
      'volumes',
      'backup',
      'data',
      '--to',
      'nas',
      '--password-secret',
      'WRONG',
    ]);
    assert.match(stderr, /settings were not saved/);
    await muster('volumes', 'snapshots', 'data');
  });

  test('a container sees the metadata of its layers', async (t) => {
    const image = await makeImage(t, { tree, hostPrograms: ['/usr/bin/rsync'] });
    const command = `/usr/bin/rsync -aHAXS ${compare.join(' ')} /copy/ /tree/; [ $(stat -c %b /tree/plain/sparse) -lt 4096 ]`;
    const { stdout } = await muster(
      'run',
      '--image',
      image,
      '--volume',
      'copy:/copy:ro',
      '--',
      'sh',
      '-c',
      command,
    );
    assert.equal(stdout, '');
    assertReported(node.log(), ['block-device', 'character-device']);
  });
});
