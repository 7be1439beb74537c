/** Stores node records and certificate revocations. */

import { RevocationList, type RevocationRecord } from '../../../../domain/cluster/certificates.ts';
import type { CollectionName } from '../../../../domain/cluster/collection-names.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import type { NodeRecord } from '../../../../domain/nodes/node-record.ts';
import type { AuditedCommit } from '../../../../platform/store/controller/collection.ts';
import type { Store, Write } from '../../../../platform/store/ports.ts';
import { keyRotationDue } from '../../gossip/controller.ts';

/**
 * How long a removed node is retained after its last certificate expires, to allow for clock
 * errors.
 */
const forgetAfterMs = 30 * 24 * 3600 * 1000;

/** Node records, persisted in the store and cached in memory for request authentication. */
export class NodeRegistry {
  readonly revocations = new RevocationList();
  readonly #nodes = new Map<string, NodeRecord>();
  readonly #store: Store;
  readonly #onChanged: (node: NodeRecord) => void;

  /** @param onChanged Called with each changed record once it is durable. */
  constructor(store: Store, onChanged: (node: NodeRecord) => void = () => {}) {
    this.#store = store;
    this.#onChanged = onChanged;
  }

  async load(): Promise<void> {
    for (const { body } of await this.#store.documents('nodes')) {
      // Only `commit` and `revoke` below write this collection.
      const node = body as NodeRecord;
      this.#nodes.set(node.id, node);
    }
    for (const { body } of await this.#store.documents('revocations')) {
      // Only `revoke` below writes this collection.
      this.revocations.add(body as RevocationRecord);
    }
  }

  get(id: string | null | undefined): NodeRecord | undefined {
    return this.#nodes.get(id);
  }

  all(): readonly NodeRecord[] {
    return [...this.#nodes.values()];
  }

  active(): readonly NodeRecord[] {
    return this.all().filter((node) => node.state === 'active');
  }

  /** Whether `name` is the current or a previous name of an active node other than `except`. */
  isKnown(name: string, except: string): boolean {
    return this.active().some(
      (node) => node.id !== except && [node.name, ...(node.formerNames ?? [])].includes(name),
    );
  }

  /**
   * Saves a record, which becomes visible once it is durable. Also removes its name from the
   * previous names of other nodes.
   */
  async commit(node: NodeRecord, audit: AuditedCommit): Promise<void> {
    const changed = [node];
    for (const other of this.active()) {
      const formerNames = other.formerNames?.filter((name) => name !== node.name);
      if (other.id === node.id || formerNames?.length === other.formerNames?.length) continue;
      changed.push({ ...other, ...(formerNames && { formerNames }) });
    }
    await audit.commit(
      this.#store,
      changed.map((each) => put('nodes', each.id, each)),
    );
    changed.forEach((each) => this.#publish(each));
  }

  /** Permanently removes a node from the cluster, and purges records of nodes removed long ago. */
  async revoke(node: NodeRecord, revokedAt: number, audit: AuditedCommit): Promise<void> {
    const removed: NodeRecord = { ...node, state: 'removed', removedAt: revokedAt };
    const revocation: RevocationRecord = {
      nodeId: node.id,
      serial: node.certificateSerial,
      revokedAt,
      notAfter: node.certificateNotAfter,
    };
    const forgotten = this.revocations
      .all()
      .filter((old) => old.notAfter + forgetAfterMs < revokedAt)
      .map((old) => old.nodeId);
    await audit.commit(this.#store, [
      put('nodes', node.id, removed),
      put('revocations', node.id, revocation),
      ...forgotten.flatMap((id) => [remove('nodes', id), remove('revocations', id)]),
      ...(node.hasNoGossipKey ? [] : [keyRotationDue]),
    ]);
    for (const id of forgotten) {
      this.#nodes.delete(id);
      this.revocations.forget(id);
    }
    this.revocations.add(revocation);
    this.#publish(removed);
  }

  /** Removes an ephemeral worker. The newest records are kept, so that tasks still show their node. */
  async retire(node: NodeRecord, removedAt: number, audit: AuditedCommit): Promise<void> {
    const removed: NodeRecord = { ...node, state: 'removed', removedAt };
    const forgotten = this.all()
      .filter(({ state, isEphemeral }) => state === 'removed' && isEphemeral)
      .toSorted((a, b) => (b.removedAt ?? 0) - (a.removedAt ?? 0))
      .slice(clusterLimits.endedWorkersMax - 1);
    await audit.commit(this.#store, [
      put('nodes', node.id, removed),
      ...forgotten.map(({ id }) => remove('nodes', id)),
    ]);
    for (const { id } of forgotten) this.#nodes.delete(id);
    this.#publish(removed);
  }

  #publish(node: NodeRecord): void {
    this.#nodes.set(node.id, node);
    this.#onChanged(node);
  }
}

function put(collection: CollectionName, id: string, body: unknown): Write {
  return { kind: 'document.put', collection, id, body };
}

function remove(collection: CollectionName, id: string): Write {
  return { kind: 'document.delete', collection, id };
}
