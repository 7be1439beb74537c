/** The artefacts of a release, and how each one is built from dist/ and the sources. */
import { copyFile, cp, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import {
  executableFileName,
  type Platform,
  platforms,
  releaseArchiveName,
} from '../../src/lib/executable.ts';
import { releaseVersion as version } from '../../src/lib/version.ts';
import { buildDebianPackage, debianPlatforms } from './debian-package.ts';
import { root, run } from './run.ts';
import { generateSbom } from './sbom.ts';

interface Build {
  /** The directory that receives the finished files. */
  readonly output: string;
  /** An empty directory that is deleted afterwards. */
  readonly scratch: string;
  /** The selected platforms that the artefact supports. */
  readonly platforms: readonly Platform[];
  readonly baseImage: string | undefined;
}

interface Artefact {
  /** The platforms whose executable the artefact can contain. Absent if it contains none. */
  readonly platforms?: readonly Platform[];
  readonly build: (build: Build) => Promise<unknown>;
}

const chart = join(root, 'deploy', 'helm', 'muster');
/** A low level keeps the compression of each executable to a few seconds. */
const gzipLevel = '-3';

/** The artefacts by the name that `--artefact` takes. */
export const artefacts: Readonly<Record<string, Artefact>> = {
  archive: { platforms, build: buildArchives },
  deb: {
    platforms: debianPlatforms,
    async build({ platforms: selected, scratch, output }) {
      for (const platform of selected) {
        const executablePath = join(root, 'dist', executableFileName(platform));
        await buildDebianPackage(
          { platform, version, executablePath },
          join(scratch, platform),
          output,
        );
      }
    },
  },
  // The image build runs programs of the base image, so it supports only this machine's architecture.
  image: { platforms: [process.arch === 'arm64' ? 'linux-arm64' : 'linux-x64'], build: buildImage },
  npm: { build: buildNpmPackage },
  wheel: { build: buildWheel },
  sbom: {
    build: async ({ output }) =>
      writeFile(join(output, `muster-${version}.cdx.json`), await generateSbom()),
  },
  chart: {
    build: ({ output }) =>
      run('helm', ['package', chart, '-d', output, '--version', version, '--app-version', version]),
  },
};

/**
 * Returns the paths of the wheel and the chart in a directory, and rejects if it contains anything else. The
 * tools that wrote the directory are unverified, and must not obtain a signature for other files.
 */
export async function includedFiles(directory: string): Promise<readonly string[]> {
  // Python normalises the version in the name of a wheel, for example from 1.0.0-rc.1 to 1.0.0rc1.
  const wheel = /^muster_client-[\w.]+-py3-none-any\.whl$/;
  return (await readdir(directory, { withFileTypes: true })).map((entry) => {
    const { name } = entry;
    if (entry.isFile() && (wheel.test(name) || name === `muster-${version}.tgz`))
      return join(directory, name);
    throw new Error(
      `--include accepts only the wheel and the chart, as regular files; remove ${JSON.stringify(name)} from ${directory}`,
    );
  });
}

async function buildArchives({ platforms: selected, output, scratch }: Build): Promise<void> {
  await copyFile(join(root, 'LICENSE'), join(scratch, 'LICENSE'));
  await copyFile(join(root, 'src', 'cli', 'licenses.txt'), join(scratch, 'THIRD-PARTY-LICENSES'));
  const time = (await run('git', ['log', '-1', '--format=%ct'])).trim();
  for (const platform of selected) {
    await run('tar', [
      ...['--create', '--file', join(output, releaseArchiveName(version, platform))],
      ...['--use-compress-program', `gzip -n ${gzipLevel}`, `--mtime=@${time}`],
      ...['--owner=0', '--group=0', '--numeric-owner', '--mode=u=rwX,go=rX'],
      ...['-C', join(root, 'dist'), executableFileName(platform)],
      ...['-C', scratch, 'LICENSE', 'THIRD-PARTY-LICENSES'],
    ]);
  }
}

/**
 * The package bundles its dependencies, so that users get the versions that were tested and that the SBOM
 * lists. npm still selects the runtime for the user's platform, which a shrinkwrap file would prevent.
 */
async function buildNpmPackage({ output }: Build): Promise<void> {
  // dist/ is already built, so `prepack` is skipped.
  await run('npm', ['pack', '--ignore-scripts', '--pack-destination', output, root]);
}

/** Builds the last stage of deploy/Dockerfile around the signed executable. */
async function buildImage({ platforms: selected, output, scratch, baseImage }: Build) {
  const dockerfile = await readFile(join(root, 'deploy', 'Dockerfile'), 'utf8');
  const stage = dockerfile
    .slice(dockerfile.lastIndexOf('\nFROM ') + 1)
    .replace(/^FROM (\S+)/, (_, base) => `FROM ${baseImage ?? `docker.io/library/${base}`}`)
    .replace('--from=build /build/muster', 'muster');
  await writeFile(join(scratch, 'Dockerfile'), stage);
  // Docker shows a name in this namespace as `muster:VERSION`.
  const tag = `docker.io/library/muster:${version}`;
  for (const platform of selected) {
    await copyFile(join(root, 'dist', executableFileName(platform)), join(scratch, 'muster'));
    // The OCI image format has no health check.
    const options = ['--format=docker', '--layers=false', '--network=host'];
    await run('podman', ['build', ...options, '--tag', tag, scratch]);
    const archive = join(output, `muster-${version}-${platform}-image.tar`);
    try {
      await run('podman', ['save', '--format=docker-archive', '--output', archive, tag]);
    } finally {
      await run('podman', ['rmi', '--no-prune', tag]);
    }
    await run('gzip', ['-n', gzipLevel, archive]);
  }
}

/** Builds from a copy, because setuptools writes into the source directory. */
async function buildWheel({ output, scratch }: Build): Promise<void> {
  await cp(join(root, 'clients', 'python'), scratch, { recursive: true });
  await copyFile(join(root, 'LICENSE'), join(scratch, 'LICENSE'));
  await run('python3', ['-m', 'pip', 'wheel', '--no-deps', '--wheel-dir', output, scratch]);
}
