/** End-to-end tests of request rate limits and of a node's transfer cap. */
import assert from 'node:assert/strict';
import { readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { makeImage, needsBusybox } from '../../support/images.ts';
import { serveImage } from '../support/image-registry.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const capBytesPerSecond = 256 << 10;

describe('rate limits', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let phone: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    const env = { MUSTER_WORKER_TRANSFER_RATE_MAX: '256k' };
    [controller, phone] = await bed.cluster(['controller', 'phone'], { env });
  });

  /** Runs a task on the worker. A busy machine cannot violate the lower bound on the duration. */
  async function runCapped(bytes: number, args: readonly string[]): Promise<string> {
    const startMs = performance.now();
    const result = await controller.muster(['run', '--on', 'phone', ...args], {
      cwd: bed.directory,
    });
    assert.equal(result.exitCode, 0, result.stderr);
    assert.ok(performance.now() - startMs > (900 * bytes) / capBytesPerSecond);
    return result.stdout;
  }

  test('inputs and outputs arrive intact at the capped rate', async () => {
    assert.match(await controller.expect('nodes', 'show', 'phone'), /TRANSFER CAP +256 KiB\/s/);
    const content = Buffer.alloc(1 << 20, 'input');
    await writeFile(join(bed.directory, 'in'), content);
    const script = 'cat in > out; echo >> out';
    await runCapped(2 * content.length, [
      '--input',
      'in',
      '--output',
      'out',
      '--',
      'sh',
      '-c',
      script,
    ]);
    assert.equal(await readFile(join(bed.directory, 'out'), 'utf8'), `${content}\n`);
  });

  test('an image is downloaded from its registry at the capped rate', async (t) => {
    if (!needsBusybox(t)) return;
    const archive = await makeImage(t);
    await serveImage(phone.machine, archive);
    const { size } = await stat(archive);
    assert.equal(await runCapped(size, ['--image', '127.0.0.1:5000/app:1']), 'its own\n');
  });

  test('a limit survives a restart, and a forwarded muster run waits for it', async () => {
    const create = 'keys create --name ci --role submitter --rate-limit 6 --quiet';
    const key = (await controller.expect(...create.split(' '))).trim();
    await controller.stop();
    await controller.up();
    const server = `--unix-socket ${phone.home}/muster.sock http://localhost`;
    const header = `authorization: Bearer ${key}`;
    const exhaust = `until curl -si -H '${header}' ${server}/api/v1/status | grep -qi '^muster-rate-limited'; do :; done`;
    await phone.machine.expect('sh', '-c', exhaust);
    await controller.expect('keys', 'limit', 'ci', '--rate-limit', '30');
    await phone.machine.expect('sh', '-c', exhaust);
    const env = { MUSTER_API_KEY: key };
    const stdin = 'x'.repeat(300_000);
    const result = await phone.muster(['run', '--on', 'phone', '--', 'cat'], { env, stdin });
    assert.equal(result.exitCode, 0, result.stderr);
    assert.equal(result.stdout, stdin);
  });
});
