/** Benchmark of served shares. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { currentSuite } from '../tests/guest/support/disk.ts';
import { type ServedShare, serveShare } from '../tests/guest/support/served-share.ts';
import { unpackedPackages } from '../tests/machines/support/debian.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { buildMuster } from './support/executable.ts';
import { median, spread } from './support/median.ts';
import { record } from './support/results.ts';

const rounds = 3;

/** Exports the share on the LAN, read-only and as its owner. */
const plainServer = `mount -t nfsd nfsd /proc/fs/nfsd; cd /proc/fs/nfsd; rpc=/proc/net/rpc never=2147483647
  echo '-3 +4' >versions; echo 10 >nfsv4gracetime; echo 'tcp 2049' >portlist; echo 16 >threads
  echo "nfsd 10.45.0.3 $never rig" >$rpc/auth.unix.ip/channel
  echo "rig /srv/lab $never 8203 1000 1000 0" >$rpc/nfsd.export/channel
  printf '%s\\n' "rig 1 \\x00000000 $never /srv/lab" >$rpc/nfsd.fh/channel`;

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

async function timeReads(lab: ServedShare): Promise<void> {
  await lab.nas.expect(plainServer);
  await lab.rig.expect(`mkdir /plain
    mount -i -t nfs4 -o ro,vers=4.2,addr=10.45.0.2,clientaddr=10.45.0.3 10.45.0.2:/ /plain`);
  const ratios = [];
  for (let round = 0; round < rounds; round++) {
    // A new file is in neither client's cache.
    await lab.nas.expect(`head -c 128M /dev/urandom >/srv/lab/large${round}; sync`);
    const script = `exec <large${round}; start=$(date +%s%N); dd of=/dev/null bs=1M status=none
      echo $(($(date +%s%N) - start))`;
    const plainNs = Number(await lab.rig.expect(`cd /plain; ${script}`));
    ratios.push(plainNs / Number(await lab.run('rig', script)));
  }
  console.log(`sequential reads: ${spread(ratios)} × as fast as plain NFS`);
  const name = 'Sequential reads in a served share: speed relative to plain NFS';
  record(name, median(ratios), '×', { min: 0.7 });
}

/** Measures a served share between two guests, in turns with unencrypted NFS. It needs root. */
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
  await timeReads(lab);
}

if (import.meta.main) await run();
