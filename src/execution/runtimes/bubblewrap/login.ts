/** What a sandbox with a `Login` has in addition: an account, a host name and Muster itself. */
import { join } from 'node:path';
import type { Launch, Login } from '../../ports.ts';
import { programInSandbox } from './own-program.ts';

export interface LoginHost {
  /** The seccomp filter that permits user namespaces. Undefined unless `worker.user_namespaces` is on. */
  readonly namespacesFilterFile: string | undefined;
}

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

/** Returns the variables that describe `Launch.login` and `Launch.hasProgram` to the command. */
export function sandboxVariables(
  host: LoginHost,
  launch: Launch,
): Readonly<Record<string, string>> {
  return {
    ...(launch.login && { MUSTER_USER_NAMESPACES: namespacesOf(host, launch) }),
    ...(launch.hasProgram && { MUSTER_EXECUTABLE: programInSandbox }),
  };
}
