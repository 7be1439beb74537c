/** What a sandbox with a `Login` has in addition: an account, the node's shell profiles and Muster itself. */
import { readFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isSingleExecutable, runtimeFlags } from '../../../lib/subprocess.ts';
import type { Launch, Login } from '../../ports.ts';
import { ensureDirectory, ensureFile, prepareSystemView } from './system-view.ts';

export interface LoginHost {
  /** Replaces `SystemView.etcDirectory`. */
  readonly etcDirectory: string;
  /** The seccomp filter that permits user namespaces. Undefined unless `worker.user_namespaces` is on. */
  readonly namespacesFilterFile: string | undefined;
}

/** The entries of /etc that configure shells, Environment Modules, Lmod, MPI and Apptainer. */
const profileFiles = ['bash.bashrc', 'bashrc', 'csh.cshrc', 'csh.login'];
const profileDirectories = [
  ...['profile.d', 'zsh', 'environment-modules', 'modulefiles', 'lmod', 'openmpi'],
  ...['apptainer', 'singularity'],
];
/** Debian's /etc/profile resets PATH, from which a job's own commands must not disappear. */
const profile = '. /etc/profile.node\nPATH=${MUSTER_SLURM_BIN:+$MUSTER_SLURM_BIN:}$PATH\n';
const programDirectory = '/run/muster-program';

/**
 * Whether a sandbox may create user namespaces. In one, overlayfs can copy a setuid file from FUSE to a
 * writable mount, without a call that a filter could reject. The kernel refuses NFS as such an upper layer.
 */
export function namespacesOf(
  { namespacesFilterFile }: LoginHost,
  {
    login,
    mounts,
    volumes,
    mountOptions = {},
  }: Pick<Launch, 'login' | 'mounts' | 'volumes' | 'mountOptions'>,
): 'on' | 'off' | 'unserved' {
  if (!login || namespacesFilterFile === undefined) return 'off';
  const writesDirectly =
    Object.keys(volumes ?? {}).some((target) => !mountOptions[target]?.readOnly) ||
    Object.keys(mounts ?? {}).some(
      (target) => mountOptions[target]?.writable && !mountOptions[target].remote,
    );
  return writesDirectly && !login.isTrusted ? 'unserved' : 'on';
}

/** Creates every mount point, so that software which is installed later needs no restart of the node. */
export async function prepareLoginEtc(directory: string): Promise<void> {
  await prepareSystemView(directory);
  await ensureFile(Buffer.from(profile), join(directory, 'profile'));
  for (const name of ['profile.node', ...profileFiles])
    await ensureFile(Buffer.of(), join(directory, name));
  for (const name of profileDirectories) await ensureDirectory(join(directory, name));
}

/** Returns the files for the attempt directory that `loginOptions` mounts. */
export async function loginFiles(
  { name, home, hosts }: Login,
  { uid, gid }: { readonly uid: number; readonly gid: number },
): Promise<Record<string, string>> {
  // A lookup finds the first entry, so the account takes precedence even if it is root or nobody.
  // Git cannot commit for an account without a full name.
  return {
    'login-passwd': `${name}:x:${uid}:${gid}:${name}:${home}:/bin/bash\nroot:x:0:0::/:/usr/sbin/nologin\nnobody:x:65534:65534::/:/usr/sbin/nologin\n`,
    'login-group': `${name}:x:${gid}:\nroot:x:0:\nnogroup:x:65534:\n`,
    ...(hosts && { 'login-hosts': await withHosts(hosts) }),
  };
}

/** A machine often lists its own name as 127.0.1.1, an address that other nodes cannot reach. */
async function withHosts(hosts: Readonly<Record<string, string>>): Promise<string> {
  const own = await readFile('/etc/hosts', 'utf8').catch(() => '127.0.0.1 localhost\n');
  const lines = Object.entries(hosts).map(([name, address]) => `${address} ${name}\n`);
  return lines.join('') + own.replace(/\S+/g, (word) => (Object.hasOwn(hosts, word) ? '' : word));
}

/**
 * Returns options for bwrap.
 * @param directory The attempt directory as the runner sees it.
 */
export function loginOptions(login: Login, directory: string, hasNamespaces: boolean): string[] {
  const generated = ['passwd', 'group', ...(login.hosts ? ['hosts'] : [])];
  const profiles = [...profileFiles, ...profileDirectories].map((name) => `/etc/${name}`);
  return [
    ...generated.flatMap((name) => ['--ro-bind', join(directory, `login-${name}`), `/etc/${name}`]),
    ...(login.hasProfiles
      ? [
          ...['--ro-bind-try', '/etc/profile', '/etc/profile.node'],
          ...profiles.flatMap((path) => ['--ro-bind-try', path, path]),
        ]
      : []),
    ...(login.hostname === undefined ? [] : ['--hostname', login.hostname]),
    ...(hasNamespaces ? apptainerOptions : []),
    ...Object.entries(programFiles()).flatMap(([name, path]) => [
      '--ro-bind-try',
      path,
      join(programDirectory, name),
    ]),
  ];
}

/** Apptainer mounts a SIF file with FUSE, and assembles the container in its session directory. */
const apptainerOptions = [
  ...['--dev-bind-try', '/dev/fuse', '/dev/fuse'],
  ...['lib/apptainer', 'lib/singularity', 'apptainer', 'singularity'].flatMap((name) => [
    '--dir',
    `/var/${name}/mnt/session`,
  ]),
];

/** The host paths of Muster, by their names in `programDirectory`. A clone's other files stay hidden. */
function programFiles(): Readonly<Record<string, string>> {
  if (isSingleExecutable(import.meta.url)) return { muster: process.execPath };
  const root = fileURLToPath(new URL('../../../..', import.meta.url));
  const names = ['src', 'node_modules', 'package.json'];
  return {
    bun: process.execPath,
    ...Object.fromEntries(names.map((name) => [`package/${name}`, join(root, name)])),
    // npm may install the dependencies beside the package.
    ...(resolve(root, '..').endsWith('/node_modules') && { node_modules: resolve(root, '..') }),
  };
}

/** `MUSTER_PROGRAM` is the command that runs Muster in the sandbox. Its words are separated by spaces. */
export function loginVariables(host: LoginHost, launch: Launch): Readonly<Record<string, string>> {
  return {
    MUSTER_PROGRAM: isSingleExecutable(import.meta.url)
      ? `${programDirectory}/muster`
      : `${programDirectory}/bun ${runtimeFlags.join(' ')} ${programDirectory}/package/src/main.ts`,
    MUSTER_USER_NAMESPACES: namespacesOf(host, launch),
  };
}
