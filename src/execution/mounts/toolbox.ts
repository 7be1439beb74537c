/** Provides the directory that a container sees at `toolboxMount`. */
import { sftpServerPath, toolboxLoader, toolboxMount } from '../../domain/tasks/toolbox.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { runProgram } from '../../lib/system/programs.ts';
import type { Launch } from '../ports.ts';
import fillScript from './fill-toolbox.sh' with { type: 'text' };

/** Its name in the attempt directory. */
export const toolboxName = 'toolbox';

/** Creates the directory. Returns false if the container must not mount it. */
export async function prepareToolbox(
  { directory, command, container, series }: Launch,
  binds: readonly { readonly target: string }[],
): Promise<boolean> {
  // The mount point would be created in the directory that replaces /dev.
  const replacesDev = [...binds, ...(container?.host_paths ?? [])].some(({ target }) =>
    /^\/dev\/*$/.test(target),
  );
  // The items of a job array are too short to pay for another mount.
  if (replacesDev || series !== undefined) return false;
  using attempt = Directory.open(directory);
  await attempt.makeDirectory(toolboxName, 0o755);
  await attempt.chmod(toolboxName, 0o755);
  await fillToolboxFor(directory, command);
  return true;
}

/** Copies the programs only if the command uses them, so that other containers gain no shell. */
export async function fillToolboxFor(
  directory: string,
  [program]: readonly string[],
): Promise<void> {
  if (program !== toolboxLoader) return;
  using attempt = Directory.open(directory);
  if (!attempt.stat(toolboxName) || attempt.stat(`${toolboxName}/tools`)) return;
  using toolbox = attempt.openDirectory(toolboxName);
  await runProgram('sh', ['-c', fillScript, 'sh', toolboxMount, sftpServerPath], {
    descriptors: [toolbox.fd],
  });
}
