/** Keeps the cluster-wide settings in the store, so that every leader applies the same ones. */
import { isDeepStrictEqual } from 'node:util';
import type { SecretBox } from '../../cluster/membership/identity/ports.ts';
import { errorText } from '../../lib/errors.ts';
import type { Log } from '../../lib/ports/log.ts';
import { type Config, leaderLeaseMs, loadConfig } from '../../platform/config/model/config.ts';
import { type SecretFileSetting, secretFileSettings } from '../../platform/config/secret-file.ts';
import type { Store } from '../../platform/store/ports.ts';
import {
  isShared,
  mergeSettings,
  overriddenKeys,
  type SettingValues,
  type SharedSettings,
} from './model/shared-settings.ts';

const settingsDocument = { collection: 'settings', id: 'shared_settings' } as const;

export interface SettingsSource {
  readonly config: Config;
  readSecretSetting(this: void, name: SecretFileSetting): Promise<string | null>;
}

/** Reads the cluster-wide settings that this machine sets. Rejects with INVALID_CONFIG. */
export async function readOwnSettings({
  config,
  readSecretSetting,
}: SettingsSource): Promise<SettingValues> {
  const values: [string, SettingValues[string]][] = [];
  for (const [key, { text, origin }] of Object.entries(config)) {
    if (!isShared(key) || text === null || origin === 'default') continue;
    const file = secretFileSettings.find((each) => each === key);
    const secret = file && (await readSecretSetting(file));
    values.push([key, secret ? { text, secret } : { text }]);
  }
  return Object.fromEntries(values);
}

export interface ClusterSettingsDeps {
  readonly local: SettingsSource;
  readonly store: Store;
  readonly secretBox: SecretBox;
  readonly log: Log;
  /** The settings of every controller by node id, this one first. Undefined where they are unknown. */
  configured(): ReadonlyMap<string, SettingValues | undefined>;
  /** Rejects if a controller could not open with these settings. */
  check(source: SettingsSource): Promise<void>;
}

/** The settings of one term. A cluster that never had a second controller stores none. */
export class ClusterSettings {
  readonly #deps: ClusterSettingsDeps;
  #stored: SharedSettings | null = null;
  #applied: SettingValues = {};
  /** Why the latest edit on a controller was not applied, by node id. */
  readonly #rejections = new Map<string, string>();

  constructor(deps: ClusterSettingsDeps) {
    this.#deps = deps;
  }

  /** Returns the settings with which to open the controller. */
  async open(): Promise<SettingsSource> {
    const { store, secretBox, local, configured } = this.#deps;
    const sealed = await store.document(settingsDocument.collection, settingsDocument.id);
    const text = typeof sealed === 'string' ? secretBox.open(settingsDocument.id, sealed) : null;
    // Only `update` writes this document.
    this.#stored = text === null ? null : (JSON.parse(text) as SharedSettings);
    // An unreadable secret file is an error, unless the other controllers rely on its stored content.
    const [ownId = '', ...otherIds] = configured().keys();
    if (otherIds.length === 0 || !this.#stored?.seen[ownId])
      this.#applied = await readOwnSettings(local);
    await this.update();
    if (this.#stored === null) return local;
    this.#applied = this.#stored.values;
    return this.#sourceOf(this.#applied);
  }

  /** Stores the edits on all controllers. Resolves with true if the controller must reopen to apply them. */
  async update(): Promise<boolean> {
    const { store, secretBox, log } = this.#deps;
    const configured = this.#deps.configured();
    if (this.#stored === null && configured.size === 1) return false;
    let next = this.#stored ?? { values: {}, seen: {} };
    for (const [id, own] of configured) {
      if (own === undefined) continue;
      const merged = mergeSettings(next, id, own, [...configured.keys()]);
      try {
        if (!isDeepStrictEqual(merged.values, next.values))
          await this.#deps.check(this.#sourceOf(merged.values));
        next = merged;
        this.#rejections.delete(id);
      } catch (error) {
        if (configured.size === 1) throw error;
        this.#rejections.set(id, errorText(error));
      }
    }
    if (!isDeepStrictEqual(next, this.#stored)) {
      const body = secretBox.seal(settingsDocument.id, JSON.stringify(next));
      await store.commit([{ kind: 'document.put', ...settingsDocument, body }]);
      log.info('stored the cluster-wide settings', { settings: Object.keys(next.values) });
      this.#stored = next;
    }
    return !isDeepStrictEqual(next.values, this.#applied);
  }

  /** The cluster's `controllers.lease`, or undefined if it stores no settings. */
  leaseMs(): number | undefined {
    return this.#stored ? leaderLeaseMs(this.#sourceOf(this.#stored.values).config) : undefined;
  }

  /** Describes the part of a controller's configuration that is not in effect, or returns null. */
  problemOf(nodeId: string): string | null {
    const keys = overriddenKeys(this.#applied, this.#stored?.seen[nodeId] ?? {});
    const overridden =
      keys.length > 0 ? `the cluster has other values for ${keys.join(', ')}` : null;
    return this.#rejections.get(nodeId) ?? overridden;
  }

  #sourceOf(values: SettingValues): SettingsSource {
    const shared = Object.entries(loadConfig({ flags: {}, env: {}, file: null }))
      .filter(([key]) => isShared(key))
      .map(([key, unset]) => {
        const text = values[key]?.text;
        return [
          key,
          text === undefined ? unset : { ...unset, text, origin: 'the cluster-wide settings' },
        ] as const;
      });
    const { config, readSecretSetting } = this.#deps.local;
    return {
      config: { ...config, ...Object.fromEntries(shared) },
      readSecretSetting: async (name) =>
        isShared(name) ? (values[name]?.secret ?? null) : await readSecretSetting(name),
    };
  }
}
