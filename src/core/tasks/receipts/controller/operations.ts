/** Handlers for the receipt endpoints. */

import type { Authoriser } from '../../../../cluster/access/controller.ts';
import type { Enrolment } from '../../../../cluster/membership/enrolment/controller/enrolment.ts';
import { isRegularFile } from '../../../../domain/tasks/file-tree.ts';
import type { AttemptOutcome } from '../../../../domain/tasks/outcome.ts';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import { endedStates, isTerminal } from '../../../../domain/tasks/states.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import { isoTime } from '../../../../lib/wall-time.ts';
import type { Call } from '../../../../platform/controller.ts';
import type { Operations } from '../../../../platform/http/api/endpoint.ts';
import type { Store } from '../../../../platform/store/ports.ts';
import { differences } from '../../../scheduler/votes.ts';
import type { TaskReader } from '../../controller/task-reader.ts';
import { noResult } from '../../model/retry-changes.ts';
import type { receipts as endpoints, ReceiptView } from '../api.ts';
import { verifiedEnvelope } from './signature.ts';

/** A search for a file considers this many of the newest tasks that produced it. */
const candidatesMax = 100;
/** The largest fraction of time spent on searches, which scan the task history and delay commits. */
const searchFraction = 1 / 10;
/** How long a search may wait for its turn. */
const searchWaitMsMax = 30_000;

export interface ReceiptDeps {
  readonly access: Authoriser;
  readonly store: Store;
  readonly clock: Clock;
  readonly tasks: TaskReader;
  readonly enrolment: Pick<Enrolment, 'node'>;
}

export class ReceiptOperations {
  readonly #deps: ReceiptDeps;
  /** Settles when the next search may start. */
  #searchTurn: Promise<unknown> = Promise.resolve();

  constructor(deps: ReceiptDeps) {
    this.#deps = deps;
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    show: async ({ id }, { caller }) => {
      const task = await this.#deps.tasks.find(id, caller);
      this.#deps.access.require(caller, 'receipt.read', task);
      // The original task needs no ownership check. It has the same account and inputs, even if another
      // API key submitted it.
      return this.#view(await this.#original(task));
    },
    find: async ({ sha256 }, { caller }) => {
      const found = (await this.#search(sha256)).find(
        (task) => task.outcome?.receipt && this.#deps.access.may(caller, 'receipt.read', task),
      );
      if (found) return this.#view(found);
      throw new MusterError('NOT_FOUND', 'none of your tasks produced this file', {
        details: `no receipt lists an output with the SHA-256 ${sha256}`,
        suggestion:
          'the file may have been changed, or its task may have been pruned from the history',
      });
    },
    compare: async ({ id, with: otherId }, { caller }) => {
      const { tasks } = this.#deps;
      const first = await tasks.findReadable(caller, id, endedStates);
      const second = await tasks.findReadable(caller, otherId, endedStates);
      const results = [await this.#comparable(first), await this.#comparable(second)] as const;
      return { task_id: first.id, other_task_id: second.id, differences: differences(...results) };
    },
  };

  /** Returns the task that produced this task's result. */
  async #original(task: TaskRecord): Promise<TaskRecord> {
    const id = task.outcome?.reused_from?.task_id;
    const original = id === undefined ? task : await this.#deps.store.task(id);
    if (original) return original;
    throw new MusterError('NOT_FOUND', 'the receipt has been deleted', {
      details: `${task.id} reused the result of ${id}, which is no longer in the history`,
    });
  }

  async #comparable(task: TaskRecord): Promise<AttemptOutcome> {
    const { outcome } = await this.#original(task);
    if (!isTerminal(task.state) || outcome === null) throw noResult(task);
    const { receipt: _receipt, ...withoutReceipt } = outcome;
    const { size_bytes: sizeBytes = 0, tail_base64: tail = '' } = outcome.stdout ?? {};
    // A short output is compared directly, so it does not matter whether the task has a receipt.
    if (Buffer.byteLength(tail, 'base64') === sizeBytes) return withoutReceipt;
    if (outcome.receipt) return outcome;
    throw new MusterError('CONFLICT', 'the standard output of the task cannot be compared', {
      details: `${task.id} has no receipt, so only the end of its output is known`,
      suggestion: 'run the task with --receipt',
    });
  }

  /** Runs one search at a time, with a pause after each. Rejects with RESOURCE_EXHAUSTED. */
  async #search(outputSha256: string): Promise<readonly TaskRecord[]> {
    const { store, clock } = this.#deps;
    const requestedMs = clock.now();
    let tookMs = 0;
    const search = this.#searchTurn.then(async () => {
      const startMs = clock.now();
      if (startMs - requestedMs > searchWaitMsMax) throw tooManySearches();
      const { items } = await store.tasks({ outputSha256 }, { offset: 0, limit: candidatesMax });
      tookMs = clock.now() - startMs;
      return items;
    });
    const pause = () =>
      new Promise<void>((resolve) => clock.after(tookMs / searchFraction, resolve));
    this.#searchTurn = search.then(pause, () => {});
    return await search;
  }

  #view(task: TaskRecord): ReceiptView {
    const { id, spec, outcome } = task;
    if (!isTerminal(task.state) || outcome === null) throw noResult(task);
    const { receipt } = outcome;
    if (receipt === undefined) {
      throw new MusterError('NOT_FOUND', 'the task has no receipt', {
        details: `task ${id}`,
        suggestion: 'a task gets a receipt if it has --output or --receipt',
      });
    }
    const node = this.#deps.enrolment.node(task.nodeId);
    const verified = node && verifiedEnvelope(task, node);
    if (!node || !verified) {
      throw new MusterError('CONFLICT', 'the signature of the receipt is not valid', {
        details: `node ${node?.name ?? task.nodeId} did not sign the spec and the result that are stored for ${id}`,
        suggestion: `do not trust the result; check it with: muster tasks retry ${id} --compare`,
      });
    }
    return {
      task_id: id,
      attempt: task.attempt,
      owner: task.owner,
      node: node.name,
      node_id: node.id,
      command: spec.command,
      ...(task.outcome?.packages && { installed_packages: task.outcome.packages }),
      image: spec.image ?? null,
      image_sha256: receipt.image_sha256 ?? null,
      inputs: (spec.inputs ?? [])
        .filter(isRegularFile)
        .map(({ path, sha256 }) => ({ path, sha256 })),
      outputs: (outcome.outputs ?? []).map(({ path, sha256 }) => ({ path, sha256 })),
      stdout_sha256: receipt.stdout_sha256,
      exit_code: outcome.exit_code,
      started_at: isoTime(receipt.started_at),
      ended_at: isoTime(receipt.ended_at),
      usage: outcome.usage ?? null,
      envelope: verified.envelope,
      public_key_pem: verified.publicKeyPem,
      spec_salt: receipt.salt,
    };
  }
}

function tooManySearches(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many searches for receipts are waiting', {
    suggestion: 'try again in a minute, or look up the receipt by its task',
  });
}
