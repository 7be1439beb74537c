/**
 * Provides the environment of a task's setup command, and builds it first if the node does not have it.
 *
 * The setup command runs as a separate launch of the attempt. The files that it adds to the working directory
 * become a cached tree, from which every attempt starts, including the one that built it. A task's command
 * therefore cannot change what later tasks get.
 */

import { randomUUID } from 'node:crypto';
import { posix } from 'node:path';
import type { Assignment } from '../../../../domain/tasks/assignment.ts';
import { specWithReceived } from '../../../../domain/tasks/received-inputs.ts';
import {
  mountTargetsOf,
  setupIdentity,
  setupSpecOf,
  setupViewOf,
} from '../../../../domain/tasks/setup.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { KeyedSlots } from '../../../../lib/slots.ts';
import type { AttemptDirectories } from '../../../task-files/ports/attempt-directories.ts';
import type { WorkFiles } from '../../../task-files/ports/work-files.ts';
import {
  type AttemptHook,
  InitFailure,
  type Prepared,
  type PreparingAttempt,
} from '../attempt-hook.ts';

interface Deps {
  readonly directories: Pick<AttemptDirectories, 'create' | 'beginSetup'>;
  readonly workFiles: WorkFiles;
}

/** @param fileHooks The hooks that fill the working directory. They also run before the setup command. */
export function setupHook(
  { directories, workFiles }: Deps,
  fileHooks: readonly AttemptHook[],
): AttemptHook {
  /** One lock per environment that is being built. */
  const locks = new KeyedSlots(1);
  return {
    name: 'setup',
    async prepare(attempt, prepared) {
      const { assignment, directory, isolationLevel, abort, reportProgress } = attempt;
      const { account = '', role } = assignment;
      const spec = specWithReceived(assignment);
      if (spec.setup === undefined) return undefined;
      const { image: imageId, syncTree, secrets: secretValues, packageTree } = prepared;
      const paths = inputPathsOf(spec);
      const replacing =
        syncTree && paths.length > 0
          ? await workFiles.takenPaths(assignment, [syncTree], paths)
          : [];
      const view = setupViewOf(spec, replacing);
      const nonce = mountTargetsOf(view).length > 0 ? randomUUID() : undefined;
      const facts = { account, role, isolationLevel, imageId, packageTree, secretValues, nonce };
      const identity = setupIdentity(view, facts);
      const query = { identity, syncTree };
      const { name: known } = await workFiles.findEnvironment(attempt, query);
      const use = async (environment: string) => {
        const path = await pathOf(workFiles, assignment, environment);
        return { environment, path: [...path, ...(prepared.path ?? [])] };
      };
      if (known !== undefined) return await use(known);

      if (locks.isInUse(identity)) reportProgress('waiting for the setup command of another task');
      using _ = await locks.take(identity, abort);
      const { name: built, changedPath } = await workFiles.findEnvironment(attempt, query);
      if (built !== undefined) return await use(built);

      const restricted = { ...attempt, assignment: { ...assignment, spec: view, received: [] } };
      for (const hook of fileHooks)
        await hook.prepare?.(restricted, { ...prepared, isForSetup: true });
      await directories.beginSetup(directory);
      const run = () => runSetup(attempt, view, prepared, changedPath);
      const environment = await workFiles.buildEnvironment(attempt, query, run);
      await directories.create(assignment);
      return await use(environment);
    },
    async adopt(_attempt, { isInSetup }) {
      // The steps after a setup command cannot be resumed, so the attempt is replaced.
      if (isInSetup)
        throw new MusterError('UNAVAILABLE', 'the daemon restarted during the setup command');
    },
  };
}

/** Returns the directories of the Python environments that the setup command has built. */
async function pathOf(workFiles: WorkFiles, assignment: Assignment, environment: string) {
  const { image, workdir = '.' } = assignment.spec;
  const directory = posix.relative('/work', posix.resolve('/work', workdir));
  // An image defines its own PATH.
  if (image !== undefined || directory.startsWith('..')) return [];
  const programs = ['.venv', 'env'].map((name) => posix.join(directory, name, 'bin/python'));
  const found = await workFiles.takenPaths(assignment, [environment], programs);
  return found.map((program) => posix.join('/work', posix.dirname(program)));
}

function inputPathsOf({
  inputs = [],
  input_directories = [],
  memory_inputs = {},
}: TaskSpec): readonly string[] {
  return [
    ...[...inputs, ...input_directories].map(({ path }) => path),
    ...Object.keys(memory_inputs),
  ];
}

async function runSetup(
  attempt: PreparingAttempt,
  view: TaskSpec,
  prepared: Prepared,
  changedPath?: string,
) {
  const exit = await attempt.runInit(setupSpecOf(view, changedPath), {
    ...prepared,
    isForSetup: true,
  });
  // Do not rely on the exit code alone, because a command that handles SIGTERM can exit with 0
  // before it has finished.
  const isComplete = !exit.interrupted && !attempt.abort.aborted;
  if (exit.exitCode === 0 && exit.reason === undefined && isComplete) return;
  const cause =
    exit.reason ?? (exit.signal ? `killed by ${exit.signal}` : `exit code ${exit.exitCode}`);
  const hintAbout = (kind: string, pathsOf: (spec: TaskSpec) => readonly string[]) => {
    const visible = new Set(pathsOf(view));
    const hidden = pathsOf(specWithReceived(attempt.assignment)).find((path) => !visible.has(path));
    return hidden === undefined
      ? ''
      : `; it sees only the ${kind} that it names, so if it needs ${hidden}, append " # ${hidden}" to it`;
  };
  const hint = hintAbout('inputs', inputPathsOf) + hintAbout('mounts', mountTargetsOf);
  throw new InitFailure(exit, 'setup_failed', `the setup command failed: ${cause}${hint}`);
}
