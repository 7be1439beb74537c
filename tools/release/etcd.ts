/** Downloads the pinned etcd that the Linux executables of a release contain. */
import { hash } from 'node:crypto';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { bundledEtcdDirectory, bundledEtcdVersion } from '../../src/cluster/install/built-files.ts';
import { run } from './run.ts';

/** The packages of Debian 12, which need glibc 2.34. */
export const etcdRevision = `${bundledEtcdVersion}-4+b4`;
const packages = [
  ['x64', 'amd64', '3a9445d4560ad6de1c375756b2a17d97713df44cbd20a658c871fe108af7ef5d'],
  ['arm64', 'arm64', '821e59be145fa42bd72b3e003d275640947c3d824b4c06b1ed2a01a631d555a1'],
] as const;
/** A mirror drops a package when Debian rebuilds it. Debian's snapshots keep every version. */
const snapshot = 'https://snapshot.debian.org/archive/debian/20250520T000000Z';

export const etcdComponent = {
  'bom-ref': `etcd@${bundledEtcdVersion}`,
  type: 'application',
  name: 'etcd',
  version: bundledEtcdVersion,
  purl: `pkg:deb/debian/etcd-server@${encodeURIComponent(etcdRevision)}`,
  licenses: [{ expression: 'Apache-2.0' }],
};

/** The checksums make it safe to use any mirror. */
async function findMirror(): Promise<string> {
  const query = ['indextargets', '--format', '$(REPO_URI)', 'Label: Debian'];
  const found = process.env['DEBIAN_MIRROR'] || (await run('apt-get', query).catch(() => ''));
  const [mirror] = /^https?:\S*[^/\s]/m.exec(found) ?? [];
  if (mirror !== undefined) return mirror;
  throw new Error('cannot download etcd; set DEBIAN_MIRROR to the URL of a Debian archive');
}

export async function downloadEtcd(): Promise<void> {
  const mirror = await findMirror();
  await mkdir(bundledEtcdDirectory, { recursive: true });
  const scratch = await mkdtemp(join(tmpdir(), 'muster-etcd-'));
  try {
    for (const [name, architecture, sha256] of packages) {
      const path = `pool/main/e/etcd/etcd-server_${etcdRevision}_${architecture}.deb`;
      const file = join(scratch, 'etcd.deb');
      const current = await fetch(`${mirror}/${path}`);
      const response = current.status === 404 ? await fetch(`${snapshot}/${path}`) : current;
      const { url } = response;
      if (!response.ok)
        throw new Error(`${url} returned status ${response.status}; set DEBIAN_MIRROR`);
      const content = await response.bytes();
      await writeFile(file, content);
      if (hash('sha256', content) !== sha256)
        throw new Error(`${url} does not have the SHA-256 that tools/release/etcd.ts pins`);
      await run('dpkg-deb', ['--extract', file, scratch]);
      const program = await readFile(join(scratch, 'usr/bin/etcd'));
      await writeFile(join(bundledEtcdDirectory, `${name}.gz`), gzipSync(program));
    }
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}
