/** Reads the logs of running and retired attempts, and streams them to the controller. */

import { Readable } from 'node:stream';
import type { LogName } from '../../../domain/tasks/log-times.ts';
import type { AttemptKey } from '../../../execution/ports.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { LogRange, LogStream } from '../../task-files/ports/attempt-directories.ts';
import type { ActiveAttempts } from './active-attempts.ts';
import type { WorkerDeps } from './worker-deps.ts';

type Deps = Pick<WorkerDeps, 'directories' | 'readLog' | 'files' | 'log'>;

interface Parts {
  readonly attempts: Pick<ActiveAttempts, 'find'>;
}

export class AttemptLogs {
  readonly #deps: Deps;
  readonly #attempts: Parts['attempts'];

  constructor(deps: Deps, parts: Parts) {
    this.#deps = deps;
    this.#attempts = parts.attempts;
  }

  /** Reads a part of an attempt's log. The log is empty if the node no longer has it. */
  async read(key: AttemptKey, stream: LogName, range: LogRange): Promise<LogStream> {
    const { directories } = this.#deps;
    const directory = this.#attempts.find(key)?.directory ?? (await directories.locate(key));
    if (directory === undefined) return { offsetBytes: range.offsetBytes, body: Readable.from([]) };
    return await this.#deps.readLog(directory, stream, range);
  }

  /** Handles a `log_request` by streaming the log to the controller. Never rejects. */
  async send(request: DataOf<'log_request'>): Promise<void> {
    const { files, log } = this.#deps;
    const { task_id: taskId, attempt, stream, tail_bytes: tailBytes, follow } = request;
    try {
      const current = this.#attempts.find({ taskId, attempt });
      const ended = follow && current ? current.ended.promise : null;
      const range = { offsetBytes: request.offset_bytes, tailBytes, ended };
      const { offsetBytes, body } = await this.read({ taskId, attempt }, stream, range);
      await files.sendOutput(request.stream_id, body, offsetBytes).finally(() => body.destroy());
    } catch (error) {
      log.debug('failed to send task output', {
        taskId,
        attempt,
        problem: toMusterError(error).message,
      });
    }
  }
}
