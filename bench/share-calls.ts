/** Benchmark of the round trips that a served share needs. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { currentSuite } from '../tests/guest/support/disk.ts';
import { type ServedShare, serveShare } from '../tests/guest/support/served-share.ts';
import { unpackedPackages } from '../tests/machines/support/debian.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { buildMuster } from './support/executable.ts';
import { record } from './support/results.ts';

async function countImport(lab: ServedShare): Promise<void> {
  await lab.nas.expect(`cp -r /mnt/numpy/usr/lib/python3/dist-packages/numpy /srv/lab
    chown -R user /srv/lab`);
  await lab.rig.expect(`cd /mnt/numpy/usr/lib/x86_64-linux-gnu
    cp -a --update=none blas/* lapack/* libgfortran* libstdc++* /usr/lib/x86_64-linux-gnu`);
  const calls = `awk '/^rpc/ { print $2 }' /proc/$(pgrep -of 'muster-[n]fsd')/net/rpc/nfsd`;
  const totalAfterImport = async () => {
    await lab.run('rig', 'python3 -c "import numpy"');
    return Number(await lab.nas.expect(calls));
  };
  // The first import compiles the modules.
  await totalAfterImport();
  const before = await totalAfterImport();
  const count = (await totalAfterImport()) - before;
  console.log(`a repeated import of numpy: ${count} round trips`);
  record('Round trips of a repeated `import numpy` in a served share', count, 'calls', {
    max: 250,
  });
}

/** Counts the NFS calls of a Python import in a served share, between two guests. It needs root. */
export async function run(): Promise<void> {
  await ensurePackages(['bubblewrap', 'busybox', 'e2fsprogs', 'iproute2', 'mmdebstrap']);
  await using cleanup = new AsyncDisposableStack();
  const directory = await mkdtemp(join(tmpdir(), 'muster-bench-'));
  cleanup.defer(() => rm(directory, { recursive: true }));
  const distribution = { suite: currentSuite, architecture: 'amd64' } as const;
  const numpy = await unpackedPackages('numpy', distribution, ['python3-numpy']);
  const lab = await serveShare({ current: buildMuster(directory), numpy });
  cleanup.defer(lab.remove);
  await countImport(lab);
}

if (import.meta.main) await run();
