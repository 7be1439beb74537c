/** Admits the tasks that callers submit, and passes them to the queue. */

import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import type { Owned } from '../../../lib/principals.ts';
import {
  type AuthenticatedCaller,
  requireStillAuthorised,
} from '../../../platform/http/api/caller.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { type Admission, type AdmissionRequest, ownerOf } from '../admission/admission.ts';
import type { TaskView } from '../api/tasks.ts';
import type { BlobAccess } from './blob-access.ts';
import type { Queue } from './queue.ts';
import { type DependencyDeps, resolveDependencies } from './resolve-dependencies.ts';
import { type AdmitAll, idsOfKey, SubmitOnce } from './submit-once.ts';
import type { TaskReader } from './task-reader.ts';
import type { Uploads } from './uploads.ts';

export interface TaskSubmissionsDeps extends DependencyDeps {
  readonly admission: Admission;
  readonly findService: (name: string) => Owned | undefined;
  readonly queue: Queue;
  readonly identities: Pick<Identities, 'heldSince'>;
  readonly store: Store;
  readonly uploads: Pick<Uploads, 'submitted'>;
  readonly blobAccess: Pick<BlobAccess, 'sizesOf'>;
  readonly tasks: Pick<TaskReader, 'findWork' | 'view'>;
}

export class TaskSubmissions {
  readonly #deps: TaskSubmissionsDeps;
  readonly #once: SubmitOnce;

  constructor(deps: TaskSubmissionsDeps) {
    this.#deps = deps;
    this.#once = new SubmitOnce(deps);
  }

  /**
   * Submits one task.
   * @param key An idempotency key; see `SubmitOnce`.
   * @param stored See `BlobAccess.sizesOf`.
   * @param failedOn See `TaskOrigin`.
   */
  async submit(
    caller: AuthenticatedCaller,
    spec: TaskSpec,
    key?: string,
    stored: readonly TaskSpec[] = [],
    failedOn?: string,
  ): Promise<TaskView> {
    const request = { ...this.#requestFor(caller, spec), stored, failedOn };
    const [task] = await this.#submit([spec], request, key);
    if (task === undefined) throw new Error('the queue returned no task for a submission');
    return { ...this.#deps.tasks.view(task), ...this.policyWarnings(caller, [spec]) };
  }

  /** The copy of a service runs its owner's program, which must not get the caller's rights or caches. */
  #requestFor(caller: AuthenticatedCaller, spec: TaskSpec): AdmissionRequest {
    const { access, admission, findService } = this.#deps;
    const work = spec.copy_of === undefined ? undefined : findService(spec.copy_of);
    if (work === undefined || access.owns(caller, work)) return { caller };
    access.require(caller, 'service.readSpec', work);
    admission.check(['restart'], spec, { caller, work });
    return { caller, work };
  }

  /** Returns the id that `submit` gives the caller's task with this idempotency key. */
  idFor(caller: AuthenticatedCaller, key: string): string {
    const owner = ownerOf({ caller });
    return idsOfKey(owner, key, this.#deps.identities.heldSince(owner) ?? 0, 1)[0] ?? '';
  }

  /** Returns the `policy_warnings` field for specs that the caller has submitted. */
  policyWarnings(caller: AuthenticatedCaller, specs: readonly TaskSpec[]) {
    const stored = specs.map((spec) => this.#deps.admission.withDefaults(spec, { caller }));
    return this.#deps.queue.placement.policyWarnings(stored, caller.principal.actor);
  }

  /** Submits the tasks atomically, and returns their ids in the order of the specs. */
  async submitBatch(
    caller: AuthenticatedCaller,
    specs: readonly TaskSpec[],
    key?: string,
  ): Promise<readonly string[]> {
    const tasks = await this.#submit(specs, { caller }, key, (index) => `tasks/${index}/`);
    return tasks.map((task) => task.id);
  }

  /** Submits a spec for the owner of `work`, as a retry of another user's task does. */
  async submitForOwner(
    caller: AuthenticatedCaller,
    work: TaskRecord,
    spec: TaskSpec,
    key: string | undefined,
    failedOn: string | undefined,
  ): Promise<TaskView> {
    const request = { caller, work };
    this.#deps.admission.check(['restart'], spec, request);
    const [retried = work] = await this.#submit([spec], { ...request, failedOn }, key);
    return this.#deps.tasks.view(retried);
  }

  /** @param whereOf Returns the position of a spec in the request, for errors. */
  async #submit(
    requested: readonly TaskSpec[],
    {
      stored = [],
      failedOn,
      ...request
    }: AdmissionRequest & {
      readonly stored?: readonly TaskSpec[];
      readonly failedOn?: string | undefined;
    },
    key: string | undefined,
    whereOf: (index: number) => string = () => '',
  ) {
    const { admission, identities, queue, uploads } = this.#deps;
    const { caller, work } = request;
    const specs = await this.resolveDependencies(caller, requested);
    const fileSizes = await this.#deps.blobAccess.sizesOf(caller, specs, { stored });
    const admit: AdmitAll = (skipped) => {
      requireStillAuthorised(caller);
      return specs.map((spec, index) =>
        admission.admit(
          spec,
          { ...request, fileSizes, where: whereOf(index), hasResolvedDependencies: true },
          skipped,
        ),
      );
    };
    const owner = ownerOf(request);
    const origin = { request: caller.request, failedOn };
    const tasks = await (key === undefined
      ? queue.submit(owner, admit([]), origin)
      : this.#once.submit(key, work?.createdAt ?? identities.heldSince(owner) ?? 0, {
          owner,
          count: specs.length,
          admit,
          origin,
        }));
    uploads.submitted(caller.principal.actor, new Set(fileSizes.keys()));
    const guarded = tasks.filter(
      ({ spec, state }) => (spec.secrets ?? spec.links ?? spec.volumes) && !isTerminal(state),
    );
    if (guarded.length > 0) await this.#recheckReferences(guarded, request);
    return tasks;
  }

  /** See {@link resolveDependencies}. */
  resolveDependencies(
    caller: AuthenticatedCaller,
    requested: readonly TaskSpec[],
  ): Promise<readonly TaskSpec[]> {
    return resolveDependencies(this.#deps, caller, requested);
  }

  /**
   * Repeats the access checks after the commit, and cancels the tasks if a check fails. A secret
   * may have been removed during the commit, and the tasks must not receive a secret that another
   * user later creates with the same name.
   */
  async #recheckReferences(
    active: readonly TaskRecord[],
    request: AdmissionRequest,
  ): Promise<void> {
    try {
      for (const { spec } of active) this.#deps.admission.check(['access'], spec, request);
    } catch (error) {
      const reason =
        'a secret, volume or linked service changed while the task was being submitted';
      for (const { id } of active) await this.#deps.queue.cancel(id, reason).catch(() => undefined);
      throw error;
    }
  }
}
