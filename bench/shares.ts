/** Benchmark of served shares. */
import { randomBytes } from 'node:crypto';
import { appendFileSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { serveShare, shareOwner } from '../tests/e2e/support/served-share.ts';
import { TestBed } from '../tests/e2e/support/test-bed.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { median, spread } from './support/median.ts';
import { record } from './support/results.ts';

const mebibytes = 128;
const rounds = 3;

const commands = {
  'Sequential reads': 'dd if=large of=/dev/null bs=1M status=none',
  'Sequential writes': 'dd if=/dev/zero of=written bs=1M count=32 status=none; rm written',
  'The start of a Python environment': 'env/bin/python -c pass',
};

/**
 * Times a served share in turns with plain sshfs over SSH, between two network namespaces. Every measurement
 * has a new mount, so the client has nothing in its cache. It needs root.
 */
export async function run(): Promise<void> {
  await ensurePackages([
    'bubblewrap',
    'iproute2',
    'nftables',
    'openssh-server',
    'python3',
    'sshfs',
  ]);
  const bed = await TestBed.create();
  try {
    const { nas, rig, at } = await serveShare(bed);
    for (let count = 0; count < mebibytes; count++)
      appendFileSync(at('large'), randomBytes(1 << 20));
    await nas.machine.expect(
      '/usr/bin/python3',
      '-m',
      'venv',
      '--without-pip',
      '--copies',
      at('env'),
    );
    await nas.machine.expect('chown', '-R', `${shareOwner}:${shareOwner}`, at('.'));

    const key = join(bed.directory, 'key');
    await nas.machine.expect('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', key);
    mkdirSync('/run/sshd', { recursive: true });
    const settings = [
      `AuthorizedKeysFile ${key}.pub`,
      'StrictModes no',
      'PidFile none',
      'Subsystem sftp internal-sftp',
    ];
    await nas.machine.expect(
      '/usr/sbin/sshd',
      '-f',
      '/dev/null',
      '-h',
      key,
      ...settings.flatMap((it) => ['-o', it]),
    );
    const address = (await nas.nodes()).find(({ name }) => name === nas.name)?.address;
    const plain = await bed.sharedDirectory('plain');
    const options = `IdentityFile=${key},StrictHostKeyChecking=no,UserKnownHostsFile=/dev/null`;

    for (const [name, command] of Object.entries(commands)) {
      const script = `cd "$0"; start=$(date +%s%N); ${command}; echo $(($(date +%s%N) - start))`;
      const ratios = [];
      for (let round = 0; round < rounds; round++) {
        await rig.machine.expect(
          'sh',
          '-c',
          'sshfs "$@" >/dev/null 2>&1',
          'sh',
          `root@${address}:${at('.')}`,
          plain,
          '-o',
          options,
        );
        const plainMs = Number(await rig.machine.expect('sh', '-ec', script, plain)) / 1e6;
        await rig.machine.expect('umount', plain);
        const ms =
          Number(
            await nas.expect(
              'run',
              '--on',
              rig.name,
              '--mount',
              'lab:/lab:rw',
              '--',
              'sh',
              '-ec',
              script,
              '/lab',
            ),
          ) / 1e6;
        console.log(`${name}: ${ms.toFixed(0)} ms; sshfs over SSH: ${plainMs.toFixed(0)} ms`);
        ratios.push(plainMs / ms);
      }
      console.log(`${name}: ${spread(ratios)} × as fast as sshfs over SSH`);
      const goal = name === 'Sequential reads' ? { min: 0.7 } : undefined;
      record(
        `${name} in a served share: speed relative to sshfs over SSH`,
        median(ratios),
        '×',
        goal,
      );
    }
  } finally {
    await bed.destroy();
  }
}

if (import.meta.main) await run();
