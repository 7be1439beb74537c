/** Makes a container's mounts usable under SELinux, without turning its confinement off. */
import { basename } from 'node:path';
import { MusterError } from '../../../lib/errors.ts';
import { runProgram } from '../../../lib/system/programs.ts';
import type { Launch } from '../../ports.ts';

/** The types that container-selinux lets containers use. The last three depend on its booleans. */
const usableType = /:(container_file|container_ro_file|nfs|cifs|fusefs)_t:/;

const isUsable = async (path: string) =>
  usableType.test(await runProgram('stat', ['-c', '%C', '--', path]));

/**
 * Labels Muster's own files, as the mount option `z` does. Rejects if a shared directory lacks the label,
 * because changing it could lock the host's programs out.
 */
export async function labelMounts(
  { directory, container, mounts = {}, mountOptions = {}, gpuBinds = [] }: Launch,
  volumePaths: readonly string[],
  secretsDirectory: string | undefined,
): Promise<void> {
  if (container?.privileged || container?.security_opt?.some((it) => /^label.disable/.test(it)))
    return;
  for (const [target, path] of Object.entries(mounts))
    if (!mountOptions[target]?.remote && !(await isUsable(path)))
      throw new MusterError('UNSATISFIABLE', `SELinux denies containers access to ${path}`, {
        details:
          'run `sudo chcon -R -t container_file_t` with that path on the node, or set security_opt to label=disable',
      });
  const loaders = gpuBinds
    .map((it) => it.source)
    .filter((it) => /^loader-\w{64}$/.test(basename(it)));
  const paths = [directory, ...loaders, ...(secretsDirectory ? [secretsDirectory] : [])];
  // New files inherit the label, and chcon changes a directory after its contents.
  for (const path of volumePaths) if (!(await isUsable(path))) paths.push(path);
  const context = 'system_u:object_r:container_file_t:s0';
  await runProgram('chcon', ['-RhP', context, '--', ...paths], { timeoutMs: null });
}
