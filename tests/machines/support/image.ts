/** Builds the scenario's container image, which has Redis and BusyBox. */
import { hash } from 'node:crypto';
import { readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { type Architecture, unpackedPackages } from './debian.ts';
import { guestFiles } from './root-file-system.ts';
import { shell } from './shell.ts';

export const image = '127.0.0.1:5000/shop:1';

const layerScript = `
  mkdir -p "$root.image"/{bin,data,etc,www/cgi-bin}
  cd "$root.image"
  tar -C "$packages" -c --exclude={gconv,security,'libdb-*',./bin,./sbin,./usr/{bin,sbin,share},./etc,./var,./dev} . | tar -x
  cp "$packages"/{bin/busybox,usr/bin/redis-cli} bin
  cp "$packages/usr/bin/redis-check-rdb" bin/redis-server
  for name in cat chown httpd id sh su; do ln -s busybox "bin/$name"; done
  install "$guestFiles/database.sh" bin/database
  install "$guestFiles/query.sh" www/cgi-bin/query
  printf '%s\\n' root:x:0:0::/:/bin/sh redis:x:999:999::/:/bin/sh >etc/passwd
  printf '%s\\n' root:x:0: redis:x:999: >etc/group
  echo 'in the image' >etc/greeting
  chown 999:999 data
  tar -cf "$root.layer" .
  install -D bin/busybox "$root/usr/local/lib/busybox"`;

/** Stores the image in the machine's registry, and its BusyBox outside the machine's PATH. */
export async function addImage(architecture: Architecture, root: string): Promise<void> {
  const packages = await unpackedPackages('redis', { suite: 'bookworm', architecture }, [
    'busybox-static',
    'redis-tools',
  ]);
  await shell(layerScript, { root, packages, guestFiles });
  const registry = join(root, 'srv', 'registry');
  const store = async (type: string, content: Buffer | string) => {
    const digest = `sha256:${hash('sha256', content)}`;
    await writeFile(join(registry, digest), content);
    return { mediaType: `application/vnd.oci.image.${type}`, digest, size: content.length };
  };
  const layer = await readFile(`${root}.layer`);
  const config = {
    os: 'linux',
    architecture,
    config: { Env: ['PATH=/bin'] },
    rootfs: { type: 'layers', diff_ids: [`sha256:${hash('sha256', layer)}`] },
  };
  const manifest = {
    schemaVersion: 2,
    config: await store('config.v1+json', JSON.stringify(config)),
    layers: [await store('layer.v1.tar+gzip', gzipSync(layer, { level: 1 }))],
  };
  const { digest } = await store('manifest.v1+json', JSON.stringify(manifest));
  await symlink(digest, join(registry, '1'));
}
