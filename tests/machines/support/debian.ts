/** Builds Debian file systems from the archive that the host's apt uses. */
import { cached } from './cache.ts';
import { shell } from './shell.ts';

export type Architecture = 'amd64' | 'arm64';

export interface Distribution {
  readonly suite: 'bullseye' | 'bookworm' | 'trixie' | 'forky';
  readonly architecture: Architecture;
}

const bootstrapScript = `
  archive() { apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p; }
  [ -n "$(archive)" ] || apt-get -q update
  [ -n "$(archive)" ] || { echo "add a Debian archive to the host's apt sources" >&2; exit 1; }
  settings=$(apt-config dump Acquire::http Acquire::https Acquire::Check-Date Acquire::Check-Valid-Until)
  # In these namespaces, an interrupted build leaves no mounts or processes.
  unshare --mount-proc --pid --kill-child mmdebstrap --mode=root --arch="$architecture" $options \\
    --aptopt="Acquire::Retries 3; $settings" --aptopt='APT::Sandbox::User root' \\
    --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/locale/*' \\
    --include="$packages" \${hook:+"--customize-hook=$hook"} "$suite" "$directory" \\
    "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(archive) $suite main"`;

function bootstrap(
  name: string,
  { suite, architecture }: Distribution,
  variables: { readonly options: string; readonly packages: string; readonly hook: string },
): Promise<string> {
  return cached(`${name}-${suite}-${architecture}`, [bootstrapScript, variables], (directory) =>
    shell(bootstrapScript, { ...variables, suite, architecture, directory }),
  );
}

/**
 * Returns a minimal installation.
 *
 * @param downloads The arguments of each `apt-get install` that must work in it without a network.
 */
export function installedSystem(
  distribution: Distribution,
  packages: readonly string[],
  downloads: readonly (readonly string[])[],
): Promise<string> {
  const download = 'APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qy --download-only install';
  return bootstrap('system', distribution, {
    options: '--variant=apt --skip=cleanup/apt',
    packages: packages.join(),
    hook: downloads.map((args) => `${download} ${args.join(' ')}`).join(' && '),
  });
}

/** Returns the files of packages and their dependencies. No script runs, so any architecture works. */
export function unpackedPackages(
  name: string,
  distribution: Distribution,
  packages: readonly string[],
): Promise<string> {
  const options = '--variant=extract --skip=check/qemu';
  return bootstrap(name, distribution, { options, packages: packages.join(), hook: '' });
}
