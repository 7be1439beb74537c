/** Chooses the hints for a failed task, which `run` and job arrays share. */

import { readFileSync } from 'node:fs';
import type { MusterClient } from '../../client/muster-client.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import type { JobArrayView } from '../../core/tasks/arrays/api.ts';
import { commandText, shellWords } from '../../lib/command-text.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import type { Call } from './hints/corrected-command.ts';
import { isFile } from './implied-inputs.ts';
import { environmentHint, setupHint, shellHint } from './notices.ts';

type Spec = NonNullable<TaskView['spec']>;
type Caller = Pick<Cli, 'argv' | 'env' | 'remoteCaller'>;

export interface FailureHints {
  readonly lines: readonly string[];
  /** The same command would fail again, so a retry is of no use. */
  readonly needsChange: boolean;
}

const errorTailBytes = 4096;

/** @param call What the user has typed, if it is more than the spec's command. */
export async function failureHints(
  cli: Caller,
  client: Pick<MusterClient, 'readLog'>,
  spec: Spec,
  end: TaskView,
  call = callOf(cli, spec),
): Promise<FailureHints> {
  if (end.state !== 'failed' || !end.exit_code) return { lines: [], needsChange: false };
  const isSetup = end.reason_code === 'setup_failed';
  const needsShell = end.exit_code === 127 && !isSetup ? shellHint(spec.command) : undefined;
  const frozen = isSetup && cli.remoteCaller === null ? frozenClientHint(spec) : undefined;
  const correction =
    call && !(needsShell ?? frozen) ? await correct(cli, client, spec, end, call) : undefined;
  const inactive = correction?.addsPackages ? undefined : environmentHint(spec, cli.env);
  const notFound = end.exit_code === 127 ? setupHint(end) : undefined;
  return {
    lines: [inactive, frozen ?? needsShell ?? notFound, correction?.hint].filter(
      (it) => it !== undefined,
    ),
    // A retry works once the nodes have the program of a setup command.
    needsChange: frozen !== undefined || (!isSetup && (needsShell ?? correction) !== undefined),
  };
}

/**
 * Returns the command that also works on the nodes that an array has avoided, if they lack a known package.
 */
export async function inclusionHint(
  cli: Caller,
  spec: Spec,
  shares: NonNullable<JobArrayView['nodes']>,
  call = callOf(cli, spec),
): Promise<string | undefined> {
  if (call === undefined || cli.remoteCaller !== null) return undefined;
  const { correctedCommand } = await import('./hints/corrected-command.ts');
  const failure = {
    spec,
    known: undefined,
    errorText: shares.map(({ avoided_because: error }) => error).join('\n'),
    neverStarted: shares.some(({ exit_code: status }) => status === 127),
  };
  const nodes = shares.map(({ node }) => node).join(', ');
  return correctedCommand(cli, call, failure, `to include ${nodes}`)?.hint;
}

/** Returns undefined unless the user has typed `muster run` on this machine. */
function callOf({ argv, remoteCaller }: Caller, spec: Spec): Call | undefined {
  if (remoteCaller !== null || spec.project_network || !argv.includes('run')) return undefined;
  return { words: [], script: commandText(spec.command), elements: [], readsStdin: false };
}

async function correct(
  cli: Caller,
  client: Pick<MusterClient, 'readLog'>,
  spec: Spec,
  end: TaskView,
  call: Call,
) {
  if (cli.remoteCaller !== null) return undefined;
  const { correctedCommand } = await import('./hints/corrected-command.ts');
  const { text } = await import('node:stream/consumers');
  const query = { stream: 'stderr', tailBytes: errorTailBytes } as const;
  const errorText = await client
    .readLog(end.id, query)
    .then(text)
    .catch(() => '');
  // The outputs have just been downloaded, so they are local files too.
  const paths = [...(spec.inputs ?? []), ...end.outputs].map(({ path }) => path);
  const neverStarted = end.reason_code === 'not_started' && end.exit_code === 127;
  const known = spec.task_inputs ? undefined : paths;
  return correctedCommand(cli, call, { spec, known, errorText, neverStarted });
}

/** `pip freeze` lists Muster's Python client with the path of its wheel on this machine. */
function frozenClientHint({ setup = '' }: Spec) {
  const file = (setup.match(/[\w./-]+\.txt\b/g) ?? []).find(
    (path) => isFile(path) && /^muster[-_]client @/m.test(readFileSync(path, 'utf8')),
  );
  if (file === undefined) return undefined;
  return printable(
    `muster: hint: nodes cannot install the muster-client in ${file}; omit it with: pip freeze --exclude muster-client > ${shellWords([file])}`,
  );
}
