/** Chooses the hints for a failed task, which `run` and job arrays share. */
import { readFileSync } from 'node:fs';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { shellWords } from '../../lib/command-text.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { environmentHint, forgottenFiles, setupHint, shellHint } from './notices.ts';
import { isFile } from './prepare-spec.ts';

/**
 * Returns the hint about local files that a command needs, or undefined if it needs none.
 * @param known Paths of the task's inputs and outputs in the work directory.
 */
export type UploadHint = (known: readonly string[]) => string | undefined;

export interface FailureHints {
  readonly lines: readonly string[];
  /** The same command would fail again, so a retry is of no use. */
  readonly needsChange: boolean;
}

export function failureHints(
  cli: Pick<Cli, 'env' | 'remoteCaller'>,
  spec: NonNullable<TaskView['spec']>,
  end: TaskView,
  uploadHint: UploadHint = (known) => firstForgottenFile(spec.command, known),
): FailureHints {
  const hasFailed = end.state === 'failed';
  const inactive = hasFailed ? environmentHint(spec, cli.env) : undefined;
  const notFound = end.exit_code === 127 ? (setupHint(end) ?? shellHint(spec.command)) : undefined;
  // The files of a remote caller are not on this machine.
  const mayLackFiles =
    hasFailed &&
    Boolean(end.exit_code) &&
    cli.remoteCaller === null &&
    !(spec.sync ?? spec.input_directories ?? spec.task_inputs) &&
    !spec.project_network;
  // The outputs have just been downloaded, so they are local files too.
  const known = [...(spec.inputs ?? []), ...end.outputs].map(({ path }) => path);
  const mistake = notFound ?? (mayLackFiles ? uploadHint(known) : undefined);
  const isSetup = end.reason_code === 'setup_failed';
  const frozen = isSetup && cli.remoteCaller === null ? frozenClientHint(spec) : undefined;
  return {
    lines: [inactive, frozen ?? mistake].filter((line) => line !== undefined),
    // A retry works once the nodes have the program of a setup command.
    needsChange: frozen !== undefined || (mistake !== undefined && !isSetup),
  };
}

/** `pip freeze` lists Muster's Python client with the path of its wheel on this machine. */
function frozenClientHint({ setup = '' }: NonNullable<TaskView['spec']>) {
  const file = forgottenFiles([setup], [], isFile).find(
    (path) => path.endsWith('.txt') && /^muster[-_]client @/m.test(readFileSync(path, 'utf8')),
  );
  if (file === undefined) return undefined;
  return printable(
    `muster: hint: nodes cannot install the muster-client in ${file}; omit it with: pip freeze --exclude muster-client > ${shellWords([file])}`,
  );
}

function firstForgottenFile(command: readonly string[], known: readonly string[]) {
  const [file] = forgottenFiles(command, known, isFile);
  if (file === undefined) return undefined;
  return printable(
    `muster: hint: ${file} was not uploaded; add --input ${shellWords([file])}, or --sync for the whole directory`,
  );
}
