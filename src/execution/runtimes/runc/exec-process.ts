/** Builds the input of `runc exec --process`, which keeps variables out of the command line. */
import type { ExecSettings } from '../../../domain/tasks/exec-settings.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { ProcessStat } from '../../../lib/system/process-table.ts';
import { parseAccounts, resolveUser } from '../../images/model/accounts.ts';
import { bundleDirectory } from './model/mount-plan.ts';
import { decodeRuntimeConfig, encodeRuntimeConfig } from './runtime-config.ts';

const configBytesMax = 16 << 20;
const accountsBytesMax = 1 << 20;

/** Reads a regular file below the root directory of a process, without following its symbolic links. */
async function readAs(pid: number, path: string, bytesMax: number): Promise<string> {
  using root = Directory.find(`/proc/${pid}/root`);
  return (await root?.read(path.slice(1), bytesMax))?.bytes.toString() ?? '';
}

/**
 * Returns the container's own process description with the settings applied, as JSON.
 * @param first The container's first process, whose parent is runc.
 */
export async function execProcess(
  first: ProcessStat,
  args: readonly string[],
  terminal: boolean,
  { user, workdir, env = [] }: ExecSettings,
): Promise<string> {
  const config = await readAs(first.parentPid, `${bundleDirectory}/config.json`, configBytesMax);
  if (config === '') throw new MusterError('NOT_FOUND', 'the attempt is no longer running');
  const own = decodeRuntimeConfig(config).process;
  const accounts = parseAccounts(
    await readAs(first.pid, '/etc/passwd', accountsBytesMax),
    await readAs(first.pid, '/etc/group', accountsBytesMax),
  );
  const original = resolveUser(accounts, String(own.user.uid));
  const { home, ...ids } =
    user === undefined ? { ...original, ...own.user } : resolveUser(accounts, user);
  const { bounding } = own.capabilities;
  const held = ids.uid === 0 ? bounding : [];
  return encodeRuntimeConfig({
    ...own,
    args,
    terminal,
    user: ids,
    cwd: workdir ?? own.cwd,
    capabilities: { bounding, effective: held, permitted: held },
    // As in Docker, HOME follows the user unless the image or the spec has set it. The last value applies.
    env: [
      ...own.env.map((variable) =>
        variable === `HOME=${original.home}` ? `HOME=${home}` : variable,
      ),
      ...(terminal ? ['TERM=xterm-256color'] : []),
      ...env,
    ],
  });
}
