/** Receives the later items of streamed job arrays, and computes how far their client may upload ahead. */
import { isDeepStrictEqual } from 'node:util';
import type { Authoriser } from '../../../../cluster/access/controller.ts';
import { blobsOf } from '../../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { Owned } from '../../../../lib/principals.ts';
import { KeyedSlots } from '../../../../lib/slots.ts';
import {
  type AuthenticatedCaller,
  requireStillAuthorised,
} from '../../../../platform/http/api/caller.ts';
import type { DispatcherView } from '../../../scheduler/view.ts';
import type { Admission } from '../../admission/admission.ts';
import type { ArrayRecord } from '../model/array.ts';
import { aheadBytesOf, type Room } from '../model/awaited-items.ts';
import type { ArrayItem } from '../model/template.ts';
import type { JobArrays } from './arrays.ts';
import { checkItems, type ElementChecks } from './element-checks.ts';
import type { InputStorage } from './streams.ts';

interface UploadsDeps {
  readonly access: Authoriser;
  readonly admission: Admission;
  readonly arrays: JobArrays;
  readonly checks: ElementChecks;
  readonly storage: InputStorage;
  readonly queue: { readonly dispatcher: DispatcherView };
}

export class ItemUploads {
  readonly #deps: UploadsDeps;
  readonly #turns = new KeyedSlots(1);

  constructor(deps: UploadsDeps) {
    this.#deps = deps;
  }

  /**
   * Stores the items from position `offset` on. Resolves with false if the job array has other items there,
   * or has ended.
   */
  async add(
    caller: AuthenticatedCaller,
    array: ArrayRecord,
    offset: number,
    items: readonly ArrayItem[],
  ): Promise<boolean> {
    const { arrays, checks } = this.#deps;
    const { pages } = arrays.streams;
    this.requireSubmitter(caller, array);
    using held = new DisposableStack();
    held.use(await this.#turns.take(array.id));
    const received = arrays.streams.receivedCountOf(array);
    if (!array.isStreamed || offset > received || offset + items.length > array.count)
      throw new MusterError('CONFLICT', `job array ${array.id} does not wait for these items`, {
        details: `it has ${received} of ${array.count} items, and got ${items.length} with the offset ${offset}`,
      });
    const stored = pages.pageAt(array.id, offset);
    if (stored)
      return stored.start === offset && isDeepStrictEqual(await pages.read(stored), items);
    checkItems(items, array.spec.command, array.isShell);
    await checks.check(caller, array, items, offset);
    requireStillAuthorised(caller);
    if (!arrays.unfinished().some(({ id }) => id === array.id)) return false;
    await arrays.addItems(array, items);
    this.onStored(array, items);
    return true;
  }

  onStored({ owner }: ArrayRecord, items: readonly ArrayItem[]): void {
    const hashes = items.flatMap(blobsOf).map(({ sha256 }) => sha256);
    this.#deps.storage.onSubmitted(owner, new Set(hashes));
  }

  /** Items can be commands, so only a credential that could submit the job array itself may supply them. */
  requireSubmitter(caller: AuthenticatedCaller, array: ArrayRecord): void {
    const { access, admission } = this.#deps;
    const request = { caller, work: array };
    const isOwn = access.owns(caller, array);
    if (!isOwn || admission.withDefaults(array.spec, request).role_max !== array.spec.role_max)
      throw new MusterError(
        'PERMISSION_DENIED',
        'only the owner can send the items of a job array',
        {
          details: `${array.id} belongs to ${array.owner}`,
          suggestion: 'use the credential that submitted it',
        },
      );
    admission.check(['access'], array.spec, request);
  }

  /** The room for a job array that has not been submitted. */
  roomBefore(work: Owned): Room {
    const freeBytes = Math.min(this.#deps.storage.freeBytesFor(work), Number.MAX_SAFE_INTEGER);
    return { free_bytes: Math.max(0, Math.floor(freeBytes)), held_bytes: 0 };
  }

  /** Starts to free space unless the client may upload `wantedBytes` more. */
  roomOf(array: ArrayRecord, wantedBytes: number): Room {
    const { arrays, queue, storage } = this.#deps;
    const measure = (isSpaceWanted: boolean) => {
      arrays.streams.release(array, queue.dispatcher, isSpaceWanted);
      return { ...this.roomBefore(array), held_bytes: arrays.streams.heldBytesOf(array.id) };
    };
    const room = measure(false);
    const isAwaited = arrays.streams.receivedCountOf(array) < array.count;
    if (!isAwaited || aheadBytesOf(room) >= wantedBytes) return room;
    storage.makeRoom(array);
    return measure(true);
  }
}
