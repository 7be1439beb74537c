/** The cluster's notification channels. Their settings are stored encrypted with the key of the secrets. */
import type { SecretBox } from '../../../cluster/membership/identity/ports.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Notifier } from '../../../lib/notifier.ts';
import {
  type AuditedCommit,
  Collection,
  commitWith,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { observabilityLimits } from '../../limits.ts';
import type { ChannelKind, ChannelSettings } from '../model/channel.ts';
import type { AlertChannel, ChannelTransport } from '../ports.ts';

export interface ChannelsDeps {
  readonly store: Store;
  readonly secretBox: SecretBox;
  createChannel(settings: ChannelSettings): ChannelTransport;
}

export interface StoredChannel extends AlertChannel {
  readonly kind: ChannelKind;
  /** Null if the settings cannot be decrypted. */
  readonly settings: ChannelSettings | null;
}

const labelOf = (name: string) => `notification channel ${name}`;

/** Keeps a channel whose key was lost in the list, where an admin can see and remove it. */
const undecryptable: ChannelTransport = {
  target: 'unknown',
  send: () =>
    Promise.reject(
      new MusterError('CONFLICT', 'cannot decrypt the settings of the channel', {
        details: 'remove the channel, and add it again',
      }),
    ),
};

export class Channels {
  readonly #deps: ChannelsDeps;
  readonly #records = new Collection<{ kind: ChannelKind; sealed: string; lastSentAt?: number }>(
    'alert_channels',
  );
  /** The channels whose records are durable, by name. */
  readonly #open = new Map<string, StoredChannel>();
  readonly changes = new Notifier();

  constructor(deps: ChannelsDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
    for (const [name, { kind, sealed, lastSentAt }] of this.#records.all()) {
      const text = this.#deps.secretBox.open(labelOf(name), sealed);
      // Only `add` encrypts with this label.
      const settings = text === null ? null : (JSON.parse(text) as ChannelSettings);
      const transport = settings ? this.#deps.createChannel(settings) : undecryptable;
      this.#open.set(name, {
        ...transport,
        name,
        kind,
        settings,
        lastSentAt,
        recordSent: this.#recorderOf(name),
      });
    }
  }

  #recorderOf(name: string) {
    return async (lastSentAt: number): Promise<void> => {
      const record = this.#records.get(name);
      if (record === undefined) return;
      const steps = [this.#records.put(name, { ...record, lastSentAt }, { isBookkeeping: true })];
      // A channel must also be able to report that the store has failed.
      await commitWith()
        .commit(this.#deps.store, [], steps)
        .catch(() => undefined);
    };
  }

  get all(): readonly StoredChannel[] {
    return [...this.#open.values()];
  }

  /** Throws NOT_FOUND. */
  get(name: string): StoredChannel {
    const channel = this.#open.get(name);
    if (channel) return channel;
    throw new MusterError('NOT_FOUND', `there is no notification channel named ${name}`, {
      suggestion: 'see: muster alerts channels list',
    });
  }

  /** Rejects with CONFLICT, RESOURCE_EXHAUSTED or the error of `verify`, and then stores nothing. */
  async add(
    settings: ChannelSettings,
    commit: AuditedCommit,
    verify?: (channel: AlertChannel) => Promise<void>,
  ): Promise<StoredChannel> {
    const { store, secretBox } = this.#deps;
    const { name, kind } = settings;
    const channel = {
      ...this.#deps.createChannel(settings),
      name,
      kind,
      settings,
      recordSent: this.#recorderOf(name),
    };
    this.#checkNew(name);
    await verify?.(channel);
    // Another request may have added a channel in the meantime.
    this.#checkNew(name);
    const sealed = secretBox.seal(labelOf(name), JSON.stringify(settings));
    await commit.commit(store, [], [this.#records.put(name, { kind, sealed })]);
    this.#open.set(name, channel);
    this.changes.notify();
    return channel;
  }

  async remove({ name }: StoredChannel, commit: AuditedCommit): Promise<void> {
    await commit.commit(this.#deps.store, [], [this.#records.delete(name)]);
    this.#open.delete(name);
    this.changes.notify();
  }

  #checkNew(name: string): void {
    if (this.#records.get(name)) {
      throw new MusterError('CONFLICT', `a notification channel named ${name} already exists`, {
        suggestion: 'choose another name, or remove that channel first',
      });
    }
    if (this.#records.size < observabilityLimits.alertChannelsMax) return;
    throw new MusterError('RESOURCE_EXHAUSTED', 'too many notification channels', {
      details: `the limit is ${observabilityLimits.alertChannelsMax}`,
      suggestion: 'remove a channel first',
    });
  }
}
