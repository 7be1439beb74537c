/** What a sandbox with a `Login` has in addition: an account, a host name and Muster itself. */
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isSingleExecutable, runtimeFlags } from '../../../lib/subprocess.ts';
import type { Launch, Login } from '../../ports.ts';

export interface LoginHost {
  /** The seccomp filter that permits user namespaces. Undefined unless `worker.user_namespaces` is on. */
  readonly namespacesFilterFile: string | undefined;
}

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

/** Returns the files for the attempt directory that `loginOptions` mounts. */
export function loginFiles(
  { name, home }: Login,
  { uid, gid }: { readonly uid: number; readonly gid: number },
): Record<string, string> {
  // A lookup finds the first entry, so the account takes precedence even if it is root or nobody.
  // Git cannot commit for an account without a full name.
  return {
    'login-passwd': `${name}:x:${uid}:${gid}:${name}:${home}:/bin/bash\nroot:x:0:0::/:/usr/sbin/nologin\nnobody:x:65534:65534::/:/usr/sbin/nologin\n`,
    'login-group': `${name}:x:${gid}:\nroot:x:0:\nnogroup:x:65534:\n`,
  };
}

/**
 * Returns options for bwrap.
 * @param directory The attempt directory as the runner sees it.
 */
export function loginOptions(directory: string, hasNamespaces: boolean): string[] {
  return [
    ...['passwd', 'group'].flatMap((name) => [
      '--ro-bind',
      join(directory, `login-${name}`),
      `/etc/${name}`,
    ]),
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
