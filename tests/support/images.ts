/** Builds small container images from busybox, so that tests need no registry. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { chmod, chown, cp, mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { TestContext } from 'node:test';
import { gzipSync } from 'node:zlib';

const architectures: Readonly<Record<string, string>> = { x64: 'amd64' };
const busybox = ['/bin/busybox', '/usr/bin/busybox'].find((path) => existsSync(path));

/** Returns whether busybox is installed, and skips the test if it is not. */
export function needsBusybox(t: TestContext): boolean {
  if (busybox !== undefined) return true;
  t.skip('busybox is not installed');
  return false;
}

export interface TestImage {
  /** Use the OCI layout instead of the `docker save` format. */
  readonly isOci?: boolean;
  readonly config?: Readonly<Record<string, unknown>>;
  readonly architecture?: string;
  readonly files?: Readonly<Record<string, string>>;
  /** Executable files by path. They may replace busybox commands. */
  readonly executables?: Readonly<Record<string, string>>;
  /** Symbolic link targets by path. */
  readonly links?: Readonly<Record<string, string>>;
  /** Owner, group and mode by path. Requires root. */
  readonly attributes?: Readonly<Record<string, readonly [uid: number, gid: number, mode: number]>>;
  /** Programs of this machine, to copy with their shared libraries. */
  readonly hostPrograms?: readonly string[];
  /** Files and directories of this machine to copy. */
  readonly hostFiles?: readonly string[];
  /** A directory of this machine, to add as `/tree` with all of its metadata. */
  readonly tree?: string;
  /** Additional entries for the archive's manifest.json. */
  readonly others?: readonly unknown[];
}

/**
 * Creates an image archive that contains a shell, and returns its path.
 * @param t The archive is removed after this test.
 */
export async function makeImage(
  t: { after(clean: () => Promise<void>): void },
  image: TestImage = {},
): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'muster-image-'));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const root = join(directory, 'root');
  await mkdir(join(root, 'bin'), { recursive: true });
  await mkdir(join(root, 'etc'));
  await writeFile(join(root, 'etc', 'passwd'), 'root:x:0:0::/:/bin/sh\nweb:x:33:34::/:/bin/sh\n');
  await installBusybox(root);
  for (const [name, text] of Object.entries(image.files ?? {})) {
    await mkdir(dirname(join(root, name)), { recursive: true });
    await writeFile(join(root, name), text);
  }
  for (const [name, text] of Object.entries(image.executables ?? {})) {
    await rm(join(root, name), { force: true });
    await writeFile(join(root, name), text, { mode: 0o755 });
  }
  for (const [name, target] of Object.entries(image.links ?? {})) {
    await symlink(target, join(root, name));
  }
  const { hostPrograms = [], hostFiles = [] } = image;
  await copyFromHost(root, [...hostPrograms, ...hostFiles, ...hostPrograms.flatMap(librariesOf)]);
  for (const [name, [uid, gid, mode]] of Object.entries(image.attributes ?? {})) {
    await chown(join(root, name), uid, gid);
    await chmod(join(root, name), mode);
  }
  if (image.tree) execFileSync('cp', ['-a', image.tree, join(root, 'tree')]);
  const metadata = image.tree ? ['--xattrs', '--warning=none'] : [];
  execFileSync('tar', [...metadata, '-cf', join(directory, 'layer.tar'), '-C', root, '.']);
  const layer = createHash('sha256')
    .update(readFileSync(join(directory, 'layer.tar')))
    .digest('hex');
  const config = {
    architecture: image.architecture ?? architectures[process.arch] ?? process.arch,
    os: 'linux',
    config: { Env: ['PATH=/bin'], Cmd: ['echo', 'its own'], ...image.config },
    rootfs: { type: 'layers', diff_ids: [`sha256:${layer}`] },
    // Podman cannot build on an image whose history does not list every layer.
    history: [{ created_by: 'makeImage' }],
  };
  const entries = await (image.isOci ? writeOci : writeSaved)(
    directory,
    JSON.stringify(config),
    image.others,
  );
  const archive = join(directory, 'image.tar');
  execFileSync('tar', ['-cf', archive, '-C', directory, ...entries]);
  return archive;
}

/** Writes the legacy `docker save` format. */
async function writeSaved(
  directory: string,
  config: string,
  others: readonly unknown[] = [],
): Promise<readonly string[]> {
  await writeFile(join(directory, 'config.json'), config);
  const entry = { Config: 'config.json', RepoTags: ['test:1'], Layers: ['layer.tar'] };
  const manifest = [entry, ...others];
  await writeFile(join(directory, 'manifest.json'), JSON.stringify(manifest));
  return ['manifest.json', 'config.json', 'layer.tar'];
}

/**
 * Writes an OCI layout with a compressed layer and an index that also lists another architecture.
 */
async function writeOci(directory: string, config: string): Promise<readonly string[]> {
  await mkdir(join(directory, 'blobs', 'sha256'), { recursive: true });
  const put = async (type: string, content: Uint8Array | string) => {
    const sha256 = createHash('sha256').update(content).digest('hex');
    await writeFile(join(directory, 'blobs', 'sha256', sha256), content);
    return {
      mediaType: `application/vnd.oci.image.${type}`,
      digest: `sha256:${sha256}`,
      size: content.length,
    };
  };
  const layer = await put(
    'layer.v1.tar+gzip',
    gzipSync(readFileSync(join(directory, 'layer.tar'))),
  );
  const manifest = await put(
    'manifest.v1+json',
    JSON.stringify({
      schemaVersion: 2,
      config: await put('config.v1+json', config),
      layers: [layer],
    }),
  );
  const platform = { os: 'linux', architecture: architectures[process.arch] ?? process.arch };
  const other = { ...layer, platform: { os: 'linux', architecture: 's390x' } };
  const index = await put(
    'index.v1+json',
    JSON.stringify({ schemaVersion: 2, manifests: [other, { ...manifest, platform }] }),
  );
  await writeFile(join(directory, 'index.json'), JSON.stringify({ manifests: [index] }));
  return ['blobs', 'index.json'];
}

/** Copies busybox into the root file system, with its shared libraries if it has any. */
async function installBusybox(root: string): Promise<void> {
  if (busybox === undefined) throw new Error('busybox is not installed');
  await cp(busybox, join(root, 'bin', 'busybox'));
  const names = execFileSync(busybox, ['--list'], { encoding: 'utf8' }).split('\n');
  for (const name of names) {
    if (name !== '' && name !== 'busybox') await symlink('busybox', join(root, 'bin', name));
  }
  await copyFromHost(root, librariesOf(busybox));
}

function librariesOf(program: string): string[] {
  const listed = execFileSync('sh', ['-c', 'ldd "$1" 2>/dev/null || :', 'sh', program], {
    encoding: 'utf8',
  });
  return [...listed.matchAll(/(\/\S+) \(0x/g)].map(([, library = '']) => library);
}

async function copyFromHost(root: string, paths: readonly string[]): Promise<void> {
  for (const path of new Set(paths))
    await cp(path, join(root, path), { dereference: true, recursive: true });
}
