/** Tests that an ordinary training script saves its checkpoint when it is stopped, in every runtime. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { missingPackages, testKernel } from '../../setup/system-packages.js';
import { makeImage } from '../../support/images.ts';
import { until } from '../../support/until.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

/** Needs its data loader for its last step, as with PyTorch. Perl is small enough for a test image. */
const trainer = `$| = 1; $SIG{TERM} = sub { $stopping = 1 };
  open LOG, '>', "$ENV{MUSTER_CHECKPOINT}/train.log";
  unless ($loader = fork) { $SIG{TERM} = sub { exit 1 }; print "ready\\n"; sleep 1 while 1 }
  sleep 1 until $stopping; sleep 1;
  die 'the data loader was killed' if waitpid $loader, 1;
  print "saving\\n"; open MODEL, '>', "$ENV{MUSTER_CHECKPOINT}/model"; close MODEL; kill 9, $loader`;
const perl = '/usr/bin/perl';
const launchers = [
  [],
  ['sh', '-c', '"$@" | cat; echo next', 'sh'],
  [perl, '-e', '$SIG{TERM} = sub { kill 15, $rank }; $rank = fork or exec @ARGV; wait'],
];

const missing = missingPackages(['busybox', 'linux-image-amd64', 'qemu-system-x86']);
const skip =
  (missing.length > 0 && `not installed: ${missing.join(', ')}`) || runtimeSkipReason('dockerd');

describe('stop signals', { skip }, () => {
  let bed: TestBed;
  useTestBed(async (given) => {
    bed = given;
  });

  for (const runtime of ['limits', 'sandbox', 'runc', 'dockerd', 'microvm'])
    test(`${runtime}: a trainer saves alone, under a shell and under a launcher`, async (t) => {
      const node = await bed.node(runtime);
      const env = (await runtimes[runtime]?.(node.machine)) ?? {
        MUSTER_WORKER_ISOLATION_MAX: runtime,
        MUSTER_WORKER_ALLOW_UNCONFINED: 'on',
        MUSTER_WORKER_MICROVM_KERNEL: testKernel() ?? '',
      };
      await node.up({ env });
      const hasImage = runtime !== 'limits' && runtime !== 'sandbox';
      const flags = [
        ...['--checkpoint', 'ckpt', '--grace', '1m'],
        ...(runtime in runtimes ? [] : ['--isolation', runtime]),
        ...(hasImage ? ['--image', await makeImage(t, { hostPrograms: [perl] })] : []),
      ];
      for (const launcher of launchers) {
        const id = await node.submit(flags, ...launcher, perl, '-e', trainer);
        const output = () => node.expect('tasks', 'logs', id, '--stdout');
        await until('the trainer is ready', async () => (await output()).includes('ready'));
        await node.expect('cancel', id);
        const { checkpoint } = await node.untilTask(
          id,
          'has ended',
          ({ state }) => state === 'cancelled',
        );
        assert.deepEqual(
          [await output(), checkpoint?.files],
          ['ready\nsaving\n', 2],
          launcher.join(' '),
        );
      }
      await node.expect('down');
    });
});
