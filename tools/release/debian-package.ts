/** Builds the Debian package from a signed executable and the files in deploy/debian. */
import { chmod, mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { gzipSync } from 'node:zlib';
import type { Platform } from '../../src/lib/executable.ts';
import { readRepositoryUrl } from './repository.ts';
import { root, run } from './run.ts';

export const debianPlatforms: readonly Platform[] = ['linux-x64', 'linux-arm64'];

interface PackageContents {
  readonly platform: Platform;
  readonly version: string;
  readonly executablePath: string;
}

/** Assembles the package in the new directory `tree`, and writes the .deb file into `output`. */
export async function buildDebianPackage(
  { platform, version, executablePath }: PackageContents,
  tree: string,
  output: string,
): Promise<void> {
  const read = (path: string) => readFile(join(root, path));
  const add = async (path: string, content: string | Buffer, mode = 0o644) => {
    await mkdir(dirname(join(tree, path)), { recursive: true });
    await writeFile(join(tree, path), content);
    await chmod(join(tree, path), mode);
  };
  const commit = await run('git', ['log', '-1', '--format=%an <%ae>%n%cD']);
  const [committer, date] = commit.split('\n');
  // The release workflow requires an author, so only a local build names the committer.
  const maintainer = JSON.parse(String(await read('package.json'))).author ?? committer;
  // A tilde sorts a pre-release before its release.
  const debianVersion = version.replaceAll('-', '~');
  const architecture = platform === 'linux-x64' ? 'amd64' : 'arm64';
  const executable = await readFile(executablePath);
  const homepage = readRepositoryUrl(root);
  const fields = [
    `Version: ${debianVersion}`,
    `Architecture: ${architecture}`,
    `Maintainer: ${maintainer}`,
    `Installed-Size: ${Math.ceil(executable.length / 1024)}`,
    ...(homepage === undefined ? [] : [`Homepage: ${homepage}`]),
  ];
  const control = String(await read('deploy/debian/control'));
  await add('DEBIAN/control', `${control}${fields.join('\n')}\n`);
  for (const script of ['preinst', 'postinst', 'prerm', 'postrm'])
    await add(`DEBIAN/${script}`, await read(`deploy/debian/${script}`), 0o755);
  await add('usr/bin/muster', executable, 0o755);
  await add('usr/share/lintian/overrides/muster', await read('deploy/debian/lintian-overrides'));
  const documents = 'usr/share/doc/muster';
  const changelog = `muster (${debianVersion}) stable; urgency=medium\n\n  * See NEWS.gz for the changes in this release.\n\n -- ${maintainer}  ${date}\n`;
  const compress = (content: string | Buffer) => gzipSync(content, { level: 9 });
  await add(`${documents}/copyright`, await read('deploy/debian/copyright'));
  await add(`${documents}/changelog.gz`, compress(changelog));
  await add(`${documents}/NEWS.gz`, compress(await read('CHANGELOG.md')));
  await add(`${documents}/third-party.gz`, compress(await read('src/cli/licenses.txt')));
  await run('chmod', ['-R', 'u=rwX,go=rX', tree]);
  const file = join(output, `muster_${debianVersion}_${architecture}.deb`);
  await run('dpkg-deb', ['--root-owner-group', '-Zgzip', '-z3', '--build', tree, file]);
}
