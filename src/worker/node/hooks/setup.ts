/**
 * Gives an attempt the environment of its setup command, and builds it first if the node does not have it.
 *
 * The setup command runs as a separate launch of the attempt. The files that it adds to the working directory
 * are archived, and every attempt, including the one that built them, starts from a copy of that archive.
 * A task's command therefore cannot change what later tasks get.
 */
import type { Readable } from 'node:stream';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { setupIdentities, setupSpecOf } from '../../../domain/tasks/setup.ts';
import { MusterError } from '../../../lib/errors.ts';
import { formatSize } from '../../../lib/size.ts';
import { KeyedSlots } from '../../../lib/slots.ts';
import type { AttemptDirectories } from '../../../storage/ports/attempt-directories.ts';
import type { Environments } from '../../../storage/ports/environments.ts';
import {
  type AttemptHook,
  InitFailure,
  type Prepared,
  type PreparingAttempt,
} from '../attempt-hook.ts';

interface Deps {
  readonly directories: AttemptDirectories;
  readonly environments: Environments;
}

/** @param fileHooks The hooks that fill the working directory. They run again after the setup command. */
export function setupHook(deps: Deps, fileHooks: readonly AttemptHook[]): AttemptHook {
  const builder = new EnvironmentBuilder(deps);
  return {
    name: 'setup',
    async prepare(attempt, prepared) {
      const { assignment, directory, isolationLevel, abort, reportProgress } = attempt;
      const { spec, account = '', role } = assignment;
      if (spec.setup === undefined) return;
      const { image: imageId, dependencyDigest = '' } = prepared;
      const facts = { account, role, isolationLevel, imageId, dependencyDigest };
      await builder.provide({
        ...{ directory, abort, reportProgress },
        identities: setupIdentities(spec, facts),
        runSetup: () => runSetup(attempt, prepared),
        async resetDirectory() {
          await deps.directories.create(assignment);
          for (const hook of fileHooks) await hook.prepare?.(attempt, prepared);
        },
      });
    },
    async adopt(_attempt, { isInSetup }) {
      // The steps after a setup command cannot be resumed, so the attempt is replaced.
      if (isInSetup)
        throw new MusterError('UNAVAILABLE', 'the daemon restarted during the setup command');
    },
  };
}

async function runSetup(attempt: PreparingAttempt, prepared: Prepared): Promise<void> {
  const exit = await attempt.runInit(setupSpecOf(attempt.assignment.spec), prepared);
  // Do not rely on the exit code alone, because a command that handles SIGTERM can exit with 0
  // before it has finished.
  const isComplete = !exit.interrupted && !attempt.abort.aborted;
  if (exit.exitCode === 0 && exit.reason === undefined && isComplete) return;
  const cause =
    exit.reason ?? (exit.signal ? `killed by ${exit.signal}` : `exit code ${exit.exitCode}`);
  throw new InitFailure(exit, 'setup_failed', `the setup command failed: ${cause}`);
}

interface EnvironmentRequest {
  readonly directory: string;
  readonly identities: { readonly byLockFiles: string; readonly byAllFiles: string };
  readonly abort: AbortSignal;
  reportProgress(message: string): void;
  /** Runs the setup command. Rejects unless it succeeds. */
  runSetup(): Promise<void>;
  /** Returns the working directory to its state before the setup command. */
  resetDirectory(): Promise<void>;
}

class EnvironmentBuilder {
  readonly #deps: Deps;
  /** One lock per environment that is being built. */
  readonly #locks = new KeyedSlots(1);

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Extracts the environment into the attempt's working directory. */
  async provide(request: EnvironmentRequest): Promise<void> {
    const archive = (await this.#open(request)) ?? (await this.#buildOnce(request));
    try {
      const options = { kind: 'environment', entriesMax: taskLimits.syncEntriesMax } as const;
      await this.#deps.directories.extract(request.directory, archive, options);
    } finally {
      archive.destroy();
    }
  }

  async #open({ identities }: EnvironmentRequest): Promise<Readable | undefined> {
    const { environments } = this.#deps;
    const { byLockFiles, byAllFiles } = identities;
    return (await environments.open(byLockFiles)) ?? (await environments.open(byAllFiles));
  }

  async #buildOnce(request: EnvironmentRequest): Promise<Readable> {
    const name = request.identities.byLockFiles;
    if (this.#locks.isInUse(name))
      request.reportProgress('waiting for the setup command of another task');
    using _ = await this.#locks.take(name, request.abort);
    return (await this.#open(request)) ?? (await this.#build(request));
  }

  async #build(request: EnvironmentRequest): Promise<Readable> {
    const { directories, environments } = this.#deps;
    const { directory, identities } = request;
    await directories.beginSetup(directory);
    await request.runSetup();
    const { body, sizeBytes, isEmpty, hasCopyOfCode } = await directories.packSetup(directory);
    try {
      if (isEmpty) throw nothingBuilt();
      if (sizeBytes > (await directories.headroomBytes())) throw noSpace(sizeBytes);
      await environments.save(hasCopyOfCode ? identities.byAllFiles : identities.byLockFiles, body);
    } finally {
      body.destroy();
    }
    // Open the archive first, so that a sweep during the reset cannot delete it.
    const archive = await this.#open(request);
    if (archive === undefined) throw noSpace(sizeBytes);
    await request.resetDirectory().catch((error: unknown) => {
      archive.destroy();
      throw error;
    });
    return archive;
  }
}

function nothingBuilt(): MusterError {
  // Put the advice in `details`, because the task's status does not show a suggestion.
  return new MusterError('INVALID_ARGUMENT', 'the setup command created no files in /work', {
    details:
      'only new files in that directory are kept; install into a directory such as /work/.venv',
  });
}

function noSpace(sizeBytes: number): MusterError {
  return new MusterError('STORAGE_FULL', 'the node has too little disk space for the environment', {
    details: `the setup command created ${formatSize(sizeBytes)}`,
  });
}
