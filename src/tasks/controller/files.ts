import type { Readable } from 'node:stream';
import type { Call } from '../../accounts/controller/audit.ts';
import type { Identities } from '../../accounts/controller/identities.ts';
import { MusterError } from '../../lib/errors.ts';
import { type Caller, type KnownCaller, requireNode } from '../../platform/http/api/caller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import type { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { files as endpoints } from '../api/files.ts';
import type { KeptFiles } from '../model/outcome.ts';
import type { TaskRecord } from '../model/records.ts';
import type { BlobContent, BlobStored, Blobs } from '../ports/blobs.ts';
import type { Logs } from './logs/logs.ts';
import { type Retention, sizeOfFiles } from './retention.ts';
import type { StdinSpool } from './stdin-spool.ts';
import type { TaskOperations } from './tasks.ts';
import type { Sender, Uploads } from './uploads.ts';

type KeptWanted = Pick<DataOf<'kept_asked'>, 'path' | 'packed'>;

/** Bytes that are on their way from a node. */
interface KeptContent {
  readonly sizeBytes: number;
  /** Hands them on, piece by piece. Rejects with UNAVAILABLE when they do not come as announced. */
  read(take: (piece: Buffer) => Promise<void>, signal: AbortSignal): Promise<void>;
}

/** What the operations on files are made of. */
export interface FileOperationsDeps {
  readonly blobs: Blobs;
  readonly uploads: Uploads;
  readonly identities: Pick<Identities, 'roleOfOwner'>;
  readonly stdin: StdinSpool;
  readonly tasks: TaskOperations;
  readonly retention: Retention;
  readonly links: Links;
  readonly logs: Logs;
  /** For who reads what nodes keep, on each of them. */
  readonly places: CallerQuota;
}

/** Bytes that belong to tasks: inputs, outputs, standard input. */
export class FileOperations {
  readonly #deps: FileOperationsDeps;

  constructor(deps: FileOperationsDeps) {
    this.#deps = deps;
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    prunable: async ({ unused_ms: unusedMs }) =>
      sizeOfFiles(await this.#deps.retention.prunable(unusedMs)),
    kept: async ({ id }, { caller }) => {
      const task = await this.#deps.tasks.findToHandle(caller, id);
      const { files, files_total } = await this.#askKept(task, { path: '*', packed: true });
      return { node: this.#deps.tasks.view(task).node ?? '', files, files_total };
    },
    prune: async ({ unused_ms: unusedMs }) =>
      sizeOfFiles(await this.#deps.retention.prune(unusedMs)),
  };

  /** Size in bytes. Rejects with NOT_FOUND. */
  async blobSize({ principal }: KnownCaller, sha256: string): Promise<number> {
    const sizeBytes = await this.#deps.uploads.stat(sha256);
    if (sizeBytes === undefined) throw noSuchBlob(sha256);
    if (principal.kind !== 'node') this.#deps.uploads.expect(principal.actor, sha256);
    return sizeBytes;
  }

  /** Rejects with NOT_FOUND. */
  async openBlob(sha256: string): Promise<BlobContent> {
    const content = await this.#deps.blobs.get(sha256);
    if (content === undefined) throw noSuchBlob(sha256);
    return content;
  }

  /** @param taskId of the task that made it, which runs on the node that calls */
  async storeBlob(
    caller: KnownCaller,
    sha256: string,
    content: Readable,
    taskId?: string,
  ): Promise<BlobStored> {
    const { uploads } = this.#deps;
    const { principal } = caller;
    if (principal.kind === 'node') {
      const task = await this.#deps.tasks.find(taskId ?? '').catch(() => undefined);
      const owner = task?.nodeId === principal.nodeId ? task.owner : principal.actor;
      const isBounded = this.#deps.identities.roleOfOwner(owner) !== 'admin';
      return await uploads.store({ account: owner, isBounded }, sha256, content);
    }
    const stored = await uploads.store(senderOf(caller), sha256, content);
    uploads.expect(principal.actor, sha256);
    return stored;
  }

  /** One file that the task produced. */
  async openOutput(caller: KnownCaller, taskId: string, path: string): Promise<BlobContent> {
    const task = await this.#deps.tasks.find(taskId, caller);
    const output = task.outcome?.outputs?.find((file) => file.path === path);
    if (output !== undefined) return await this.openBlob(output.sha256);
    throw new MusterError('NOT_FOUND', 'the task has no such output file', {
      details: JSON.stringify(path.slice(0, 200)),
      suggestion: `see its outputs: muster tasks show ${task.id}`,
    });
  }

  /**
   * What the task left on its node, where output files are not here: one file, or an archive of all that
   * match. The work folder has its inputs, too, so that it is not for everybody who may see the task.
   */
  async openKept(caller: KnownCaller, taskId: string, wanted: KeptWanted): Promise<KeptContent> {
    const { tasks, logs, places } = this.#deps;
    const task = await tasks.findToHandle(caller, taskId);
    const { stream_bytes: sizeBytes } = await this.#askKept(task, wanted);
    const nodeId = task.nodeId ?? '';
    const ask = (id: string) =>
      ({ message_type: 'kept_request', data: { ...keptOf(task, wanted), stream_id: id } }) as const;
    return {
      sizeBytes,
      read: async (take, signal) => {
        let leftBytes = sizeBytes;
        const takeExactly = async (piece: Buffer) => {
          leftBytes -= piece.length;
          if (leftBytes < 0) throw otherBytes();
          await take(piece);
        };
        await places.during(caller, () => logs.receive(nodeId, ask, signal, takeExactly), nodeId);
        if (leftBytes > 0) throw otherBytes();
      },
    };
  }

  async #askKept(task: TaskRecord, wanted: KeptWanted): Promise<KeptFiles> {
    if (task.nodeId !== null && task.outcome?.lacks_outputs === true) {
      return await this.#deps.links.request(task.nodeId, 'kept_asked', keptOf(task, wanted));
    }
    throw new MusterError('NOT_FOUND', 'no node keeps files of this task', {
      details: 'they are kept only where output files were asked for and could not be stored',
      suggestion: `see what it has: muster tasks outputs ${task.id}`,
    });
  }

  /** Takes the whole stdin of a task; resolves with its size. See `StdinSpool.write`. */
  async writeStdin(caller: KnownCaller, taskId: string, content: Readable): Promise<number> {
    const task = await this.#deps.tasks.findToHandle(caller, taskId);
    if (task.spec.stdin !== 'stream') {
      throw new MusterError('CONFLICT', 'this task reads no stdin', {
        suggestion: 'submit it with "stdin": "stream"',
      });
    }
    return await this.#deps.stdin.write(task.id, content, senderOf(caller));
  }

  /** For the node that runs this attempt now. */
  async readStdin(
    caller: Caller,
    taskId: string,
    attempt: number,
    signal: AbortSignal,
  ): Promise<AsyncGenerator<Buffer>> {
    const nodeId = requireNode(caller);
    const task = await this.#deps.tasks.find(taskId);
    if (task.nodeId !== nodeId || task.attempt !== attempt) {
      throw new MusterError('PERMISSION_DENIED', 'this attempt is not the one that this node runs');
    }
    return this.#deps.stdin.read(task.id, signal);
  }
}

function senderOf({ principal }: KnownCaller): Sender {
  return { account: principal.actor, isBounded: principal.role !== 'admin' };
}

function keptOf({ id, attempt }: TaskRecord, wanted: KeptWanted): DataOf<'kept_asked'> {
  return { task_id: id, attempt, ...wanted };
}

function otherBytes(): MusterError {
  return new MusterError('UNAVAILABLE', 'the node sent other bytes than it said');
}

function noSuchBlob(sha256: string): MusterError {
  return new MusterError('NOT_FOUND', 'there is no such file', {
    details: `nothing with the hash ${sha256.slice(0, 64)} is stored here (any more)`,
  });
}
