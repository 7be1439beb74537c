/**
 * Runs a node among the programs of Debian testing, because all other tests use those of an older release.
 * The cache in node_modules/.cache/machines keeps the versions until it is deleted.
 */
import assert from 'node:assert/strict';
import { cp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { serveImage } from '../../e2e/support/image-registry.ts';
import type { MusterNode } from '../../e2e/support/muster-node.ts';
import { runtimes } from '../../e2e/support/runtimes.ts';
import { type TestBed, untilOnline, useTestBed } from '../../e2e/support/test-bed.ts';
import { codeBlocks } from '../../e2e/support/tutorial.ts';
import { currentSuite } from '../../guest/support/disk.ts';
import { installedSystem } from '../../machines/support/debian.ts';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';

const peers = ['coreutils', 'golang-go', 'podman', 'prometheus', 'restic', 'rust-coreutils'];
const helpers = [
  'bubblewrap',
  'curl',
  'iproute2',
  'mount',
  'nftables',
  'python3',
  'runc',
  'slirp4netns',
];
const repository = join(import.meta.dirname, '../../..');
const image = '127.0.0.1:5000/app';

describe('the programs of Debian testing', {
  skip: process.getuid?.() !== 0 && 'requires root',
}, async () => {
  const system = await installedSystem(
    { suite: currentSuite, architecture: 'amd64' },
    [...peers, ...helpers],
    [],
  );
  const cleanups: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleanups.map((clean) => clean())));
  let bed: TestBed;
  let node: MusterNode;
  /** Its `sh` fails, so `muster cp` must use the node's programs. */
  let archive: string;

  async function startNode(
    name: string,
    prepare: (node: MusterNode) => Promise<Record<string, string>>,
  ) {
    const started = await bed.node(name);
    await started.machine.expect('mount', '--bind', '-o', 'ro', join(system, 'usr'), '/usr');
    await started.up({ env: await prepare(started) });
    await untilOnline(started, 1);
    await serveImage(started.machine, archive);
    return started;
  }

  useTestBed(async (testBed) => {
    bed = testBed;
    const contents = { files: { note: 'text' }, executables: { 'bin/sh': '', 'bin/tar': '' } };
    archive = await makeImage({ after: (clean) => void cleanups.push(clean) }, contents);
    node = await startNode('gnu', async () => ({ MUSTER_MEMORY_LEND: '100m' }));
  });

  test('the platforms page lists their versions', async () => {
    const page = await readFile(join(repository, 'docs/getting-started/platforms.md'), 'utf8');
    const query = [
      `--admindir=${system}/var/lib/dpkg`,
      '-Wf',
      '${Package} ${source:Upstream-Version}\n',
    ];
    for (const line of (await node.machine.expect('dpkg-query', ...query, ...peers))
      .trim()
      .split('\n')) {
      const [, name, version = ''] = /^(\S+) (\d+\.\d+)/.exec(line) ?? [];
      assert.match(
        page,
        new RegExp(`\`${name}\`.* ${RegExp.escape(version)}\\b`),
        `update the page: ${line}`,
      );
    }
  });

  test('Go’s client runs its tour', { timeout: 600_000 }, async () => {
    const directory = await bed.sharedDirectory('go');
    await cp(join(repository, 'clients/go'), directory, { recursive: true });
    const key = await node.expect('keys', 'create', '--role', 'submitter', '--name', 'go', '-q');
    const env = {
      MUSTER_SERVER: bed.lan.addressOf(node.machine),
      MUSTER_API_KEY: key.trim(),
      GOCACHE: join(repository, 'node_modules/.cache/go'),
      CGO_ENABLED: '0',
    };
    const options = { cwd: directory, env, isLongRunning: true };
    const { exitCode, stdout, stderr } = await node.machine.execute(
      'go',
      ['run', './examples/tour'],
      options,
    );
    assert.equal(exitCode, 0, stderr);
    assert.match(stdout, /^<nil> <nil> hello$/m);
  });

  test('Prometheus scrapes with the job of the guide, and loads the rules', async () => {
    const directory = await bed.sharedDirectory('prometheus');
    const key = await node.expect(
      ...'keys create --role viewer --scope metrics --name prometheus -q'.split(' '),
    );
    await writeFile(join(directory, 'muster.key'), key);
    await writeFile(join(directory, 'muster-ca.pem'), await node.expect('ca', 'show', '--pem'));
    const blocks = await codeBlocks('docs/guides/monitoring.md');
    const job = (blocks.find(({ code }) => code.includes('scrape_configs'))?.code ?? '')
      .replaceAll('/etc/prometheus', directory)
      .replace('192.168.1.10', bed.lan.addressOf(node.machine));
    const settings = `global: { scrape_interval: 1s }\nrule_files: [${repository}/deploy/alerts.yml]\n`;
    await writeFile(join(directory, 'prometheus.yml'), settings + job);
    const flags = [
      `--config.file=${directory}/prometheus.yml`,
      `--storage.tsdb.path=${directory}/data`,
    ];
    node.machine.start('prometheus', flags, { isLongRunning: true });
    const query = 'query=muster_state_changes_total{state="copy_found"} == 0';
    await until('Prometheus has a sample', async () =>
      (
        await node.machine.expect('curl', '-sf', '-d', query, '127.0.0.1:9090/api/v1/query')
      ).includes('"value"'),
    );
  });

  test('restic backs up and restores, and reports an unreachable server', async () => {
    await (await node.client()).request('POST /secrets', { name: 'RESTIC_PASSWORD', value: 'pw' });
    const inVolume = (script: string) =>
      node.expect('run', '--volume', 'notes:/v', '--', 'sh', '-c', script);
    await inVolume('echo saved >/v/file');
    const { exitCode, stderr } = await node.muster([
      'backup',
      'notes',
      '--to',
      'rest:http://127.0.0.1:1/notes',
    ]);
    assert.notEqual(exitCode, 0);
    assert.match(stderr, /cannot open the repository.*connection refused/s);
    await node.expect('backup', 'notes', '--to', 'gnu');
    await inVolume('echo changed >/v/file');
    await node.expect('restore', 'notes', '--yes');
    assert.equal(await inVolume('cat /v/file'), 'saved\n');
  });

  test('Podman runs an image with a network, also under the name docker', async () => {
    const engine = await startNode('podman', async ({ machine }) => {
      const alias =
        'mount -t tmpfs bin /usr/local/bin; ln -s /usr/bin/podman /usr/local/bin/docker';
      await machine.expect('sh', '-ec', alias);
      return (await runtimes['podman']?.(machine)) ?? {};
    });
    const run = [
      'run',
      '--retries',
      '0',
      '--network',
      '--isolation',
      'container',
      '--image',
      image,
    ];
    assert.equal(await engine.expect(...run, '--', 'cat', '/note'), 'text');
  });

  async function assertCopiesWithoutShell(on: MusterNode): Promise<void> {
    const id = await on.submit(['--image', image], 'sleep', '600');
    const copy = join(await bed.sharedDirectory(`copy-${on.name}`), 'note');
    await until('the task runs', async () => (await on.task(id)).state === 'running');
    await on.expect('cp', `${id}:/note`, copy);
    assert.equal(await readFile(copy, 'utf8'), 'text');
  }

  test('GNU’s coreutils copy from an image without a shell', () => assertCopiesWithoutShell(node));

  test('the Rust coreutils run a job array, and copy from an image without a shell', async () => {
    const rust = await startNode('rust', async ({ machine }) => {
      // As on Ubuntu, they replace GNU's programs.
      await machine.expect(
        'sh',
        '-ec',
        'mount -t tmpfs bin /usr/local/bin; ln -s /usr/lib/cargo/bin/coreutils/* /usr/local/bin',
      );
      return {};
    });
    const versions = await rust.expect('run', '--array', '1-2', '--', 'env', '--version');
    assert.equal(versions.match(/uutils/g)?.length, 2);
    await assertCopiesWithoutShell(rust);
  });
});
