/** Downloads the pinned etcd that the Linux executables of a release contain. */
import { hash } from 'node:crypto';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { bundledEtcdDirectory, bundledEtcdVersion } from '../../src/cluster/install/built-files.ts';
import { run } from './run.ts';

/** The Debian release whose packages are pinned. They need glibc 2.34. */
export const etcdSuite = 'forky';
export const etcdRevision = `${bundledEtcdVersion}-2`;
const packages = [
  {
    name: 'x64',
    architecture: 'amd64',
    sha256: '11a4f7e350c5020b83edff5160a6063d4e56ac9cd014d21ce8916378bf96de79',
    sha1: '41c3090b75e8d0083098beccecad2e2b18764770',
  },
  {
    name: 'arm64',
    architecture: 'arm64',
    sha256: 'c9f0208925c51d44ba026367930c67a1fd2bef12d162e8b99d249f42242f7100',
    sha1: 'e9f96b4edf05de2c2dc16ae6a701038f89b97623',
  },
] as const;
/** A mirror drops a package when Debian replaces it. This archive keeps every file, under its SHA-1. */
const snapshots = 'https://snapshot.debian.org/file';

export const etcdComponent = {
  'bom-ref': `etcd@${bundledEtcdVersion}`,
  type: 'application',
  name: 'etcd',
  version: bundledEtcdVersion,
  purl: `pkg:deb/debian/etcd-server@${encodeURIComponent(etcdRevision)}`,
  licenses: [{ expression: 'Apache-2.0' }],
};

/** The checksums make it safe to use any mirror. */
export async function findMirror(): Promise<string> {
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
    for (const { name, architecture, sha256, sha1 } of packages) {
      const path = `pool/main/e/etcd/etcd-server_${etcdRevision}_${architecture}.deb`;
      const file = join(scratch, 'etcd.deb');
      const current = await fetch(`${mirror}/${path}`);
      const response = current.status === 404 ? await fetch(`${snapshots}/${sha1}`) : current;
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
