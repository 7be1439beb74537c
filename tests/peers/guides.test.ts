/**
 * Runs the guides whose commands install packages, on nodes that have none of them. The conda packages come
 * from conda-forge, and a server on the test LAN stands in for PyPI.
 */
import assert from 'node:assert/strict';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { writeTree } from '../../src/core/tasks/testing.ts';
import type { MusterNode } from '../e2e/support/muster-node.ts';
import { type TestBed, useTestBed } from '../e2e/support/test-bed.ts';
import { followGuide } from '../e2e/support/transcript.ts';
import { codeBlocks } from '../e2e/support/tutorial.ts';
import { missingPackages } from '../setup/system-packages.js';
import { until } from '../support/until.ts';
import { relayConda } from './conda-relay.ts';

const missing = missingPackages(['python3-pip', 'python3-sklearn', 'python3-venv', 'slirp4netns']);
const skip =
  (process.getuid?.() !== 0 || missing.length > 0) &&
  'needs root, pip, scikit-learn and slirp4netns';
const slow = { timeout: 600_000 };
const scans = join(import.meta.dirname, '../../examples/scans');

/** An installation reaches the network through slirp4netns, which needs this device. */
const openTun =
  'mkdir -p /dev/net; mount -t tmpfs -o mode=755 tun /dev/net; mknod -m 666 /dev/net/tun c 10 200';

const report = `
import os, numpy
print("numpy", numpy.__version__, "on", os.environ["MUSTER_NODE"])`;

describe('the guides that install packages', { skip }, () => {
  let bed: TestBed;
  let desktop: MusterNode;
  let env: Readonly<Record<string, string>>;
  let stopRelay: (() => void) | undefined;
  after(() => stopRelay?.());

  useTestBed(async (created) => {
    bed = created;
    const mirror = await bed.machine('mirror');
    const host = bed.lan.addressOf(mirror);
    stopRelay = await relayConda(mirror);
    const cwd = await bed.sharedDirectory('index');
    const build = [join(import.meta.dirname, 'package-index.py'), cwd];
    const built = await mirror.execute('/usr/bin/python3', build, { cwd });
    assert.equal(built.exitCode, 0, built.stderr);
    mirror.start('python3', ['-m', 'http.server', '8001'], { cwd, isLongRunning: true });
    const index = `http://${host}:8001/simple`;
    await until('the index responds', () => mirror.expect('curl', '-sf', '--noproxy', '*', index));
    env = {
      PIP_CONFIG_FILE: '/dev/null',
      PIP_FIND_LINKS: '',
      PIP_INDEX_URL: index,
      PIP_TRUSTED_HOST: host,
    };
    [desktop] = await bed.cluster(
      ['desktop', 'laptop', 'nas'],
      { env: { CONDA_CHANNEL_ALIAS: `http://${host}:8000` } },
      async ({ machine }) => void (await machine.expect('sh', '-ec', openTun)),
    );
  });

  async function follow(name: string, cwd: string, files: Readonly<Record<string, string>>) {
    writeTree(cwd, files);
    await followGuide(desktop.machine, name, { home: desktop.home, cwd, env });
  }

  // This test is the first one, because the text of its guide mentions the ids g1 to g3.
  test('job-arrays', slow, async () => {
    const cwd = await bed.sharedDirectory('job-arrays');
    for (const directory of ['scans', 'letters'])
      cpSync(scans, join(cwd, directory), { recursive: true });
    cpSync(join(scans, 'page-2.png'), join(cwd, 'rescanned.png'));
    await follow('job-arrays', cwd, { 'letters/page-2.png': 'damaged' });
    const text = (path: string) => readFileSync(join(cwd, path), 'utf8');
    assert.match(text('scans/page-2.txt'), /\w{4}/);
    for (const page of [1, 2, 3, 4])
      assert.equal(text(`letters/page-${page}.txt`), text(`scans/page-${page}.txt`));
  });

  test('the batch in the README', slow, async () => {
    const clone = await bed.sharedDirectory('clone');
    cpSync(scans, join(clone, 'examples/scans'), { recursive: true });
    await follow('../../README', clone, {});
    assert.match(readFileSync(join(clone, 'examples/scans/page-1.txt'), 'utf8'), /old laptop/);
  });

  test('sync-and-setup', slow, async () => {
    await follow('sync-and-setup', await bed.sharedDirectory('project'), {
      'requirements.txt': 'numpy\n',
      'report.py': report,
      '.gitignore': 'data/\n',
      'data/sales.csv': 'month,total\n1,20\n2,35\n',
    });
  });

  test('python', slow, async () => {
    const blocks = await codeBlocks('docs/guides/python.md');
    const { code } = blocks.find(({ language }) => language === 'python') ?? assert.fail();
    await follow('python', await bed.sharedDirectory('python'), { 'pi.py': code });
  });
});
