/** Controller module that copies services and revocations to workers, and adopts them after a recovery. */

import { hash } from 'node:crypto';
import { gunzipSync, gzipSync } from 'node:zlib';
import type { BackupsAdapters } from '../../core/high-availability/backups/controller-module.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { CaState } from '../../domain/cluster/ca-rotation.ts';
import type { CollectionName } from '../../domain/cluster/collection-names.ts';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import { isTerminal } from '../../domain/tasks/states.ts';
import { errorText } from '../../lib/errors.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { Store, Write } from '../../platform/store/ports.ts';
import type { Volumes } from '../volumes/controller.ts';
import { hasLocalData } from '../volumes/model/application.ts';
import {
  type AccessBaseline,
  type AccessState,
  accessBaselineOf,
  accessCollections,
  accessStateOf,
  mayEndAccess,
  mergeAccess,
} from './model/access.ts';
import { type SealedState, sealedLengthMax } from './model/link-messages.ts';
import {
  isNewerState,
  mergeOutline,
  mergeState,
  noVersion,
  type Outline,
  outlineOf,
  type ServiceState,
  type StateVersion,
  stateCollections,
} from './model/state.ts';
import type { StateFile } from './ports.ts';

export interface RecoveryAdapters {
  readonly stateFile: Pick<StateFile, 'read'>;
  /** Closes the controller and opens it again. */
  readonly restartController: () => void;
}

interface RecoveryDeps {
  readonly links: Links;
  readonly nodeDirectory: NodeDirectory;
  readonly volumes: Volumes;
  readonly trustedWorkers: () => readonly { readonly id: string }[];
  readonly caState: () => Pick<CaState, 'caFingerprint' | 'keysVoidBefore'>;
}

/** The store as the last promotion or restore left it, with the states that were adopted since. */
interface Baseline {
  readonly version: StateVersion;
  readonly caFingerprint: string;
  readonly keysVoidBefore?: number | null;
  readonly digests: Readonly<Record<string, string>>;
  readonly outline?: Outline;
  readonly access?: AccessBaseline;
}

interface Stored {
  readonly version: StateVersion;
  readonly baseline: Baseline;
  /** The state to adopt at the next start. */
  readonly received: SealedState;
}

type Opened = (ServiceState | { readonly outline: Outline }) & {
  readonly access?: AccessState | undefined;
};

const collection = 'service_state';
/** This many trusted workers keep the state, and all that have a volume or a service's bind mount. */
const keepersMin = 16;
const openedBytesMax = 256 << 20;
const pauseMsMin = 200;
/** Limits the average rate at which the state is encoded and sent. */
const bytesPerMs = 1000;
const retryMs = 10_000;
const idleMs = 3_600_000;

const put = <Id extends keyof Stored>(id: Id, body: Stored[Id]): Write => ({
  kind: 'document.put',
  collection,
  id,
  body,
});
const nameOf = ({ generation, sequence }: StateVersion) =>
  `${collection}/${generation}/${sequence}`;

export function recoveryModule(
  context: ControllerContext & BackupsAdapters & RecoveryAdapters,
  { links, nodeDirectory, volumes, trustedWorkers, caState }: RecoveryDeps,
): ControllerModule {
  const { store, clock, log, secretBox, archiver, backupSettings } = context;
  const { generation } = context.leadership.knownSet();
  let state: ServiceState;
  /** Empty without automatic backups, because workers then store no secrets. */
  let access = new Map<string, unknown>();
  const readAccess = () => readDocuments(store, backupSettings.isEnabled ? accessCollections : []);
  let version = noVersion;
  let baseline: Baseline | undefined;
  let published: SealedState | undefined;
  /** Whether `version` is older than the state. */
  let hasChanges = false;
  let isRestarting = false;
  let pauseEndMs = 0;
  let loop: Repeater | undefined;
  let unsubscribe = () => {};
  /** The nodes whose state could not be decrypted. */
  const ignored = new Set<string>();

  async function read<Id extends keyof Stored>(id: Id) {
    // Only `put` writes these documents.
    return (await store.document(collection, id)) as Stored[Id] | undefined;
  }

  function keepers(): readonly string[] {
    const withData = new Set(volumes.all.map(({ nodeId }) => nodeId));
    for (const { nodeId, spec } of state.replicas.values())
      if (nodeId && hasLocalData(spec)) withData.add(nodeId);
    return trustedWorkers().flatMap(({ id }, at) =>
      at < keepersMin || withData.has(id) ? id : [],
    );
  }

  function isWanted(offered: StateVersion): boolean {
    if (!baseline) return false;
    return offered.generation < generation && isNewerState(offered, baseline.version);
  }

  function open(offered: SealedState): Opened | null {
    const text = isWanted(offered) ? secretBox.open(nameOf(offered), offered.sealed) : null;
    if (text === null) return null;
    try {
      // The decryption proves that `publish` wrote the text, unless the key was stolen.
      const [documents, replicas, outline, accounts] = JSON.parse(
        String(gunzipSync(Buffer.from(text, 'base64'), { maxOutputLength: openedBytesMax })),
      ) as [[string, unknown][], [string, TaskRecord][], (Outline | null)?, AccessState?];
      const opened = { documents: new Map(documents), replicas: new Map(replicas) };
      if (isKeyStolen()) return { outline: outline ?? outlineOf(opened) };
      return { ...(outline ? { outline } : opened), access: accounts };
    } catch {
      return null;
    }
  }

  /** Whether the CA was replaced as compromised after the recovery. A state can then only stop services. */
  function isKeyStolen(): boolean {
    const { caFingerprint, keysVoidBefore } = caState();
    return (
      caFingerprint !== baseline?.caFingerprint &&
      keysVoidBefore !== (baseline?.keysVoidBefore ?? null)
    );
  }

  async function adopt(offered: SealedState): Promise<void> {
    const newer = open(offered);
    if (!newer || !baseline) return;
    const before = baseline.digests;
    const now = digestsOf(state);
    const restored = baseline.outline;
    const current = outlineOf(state);
    const merged =
      'outline' in newer
        ? mergeOutline(state, newer.outline, (key) => restored?.[key] !== current[key])
        : mergeState(state, newer, (key) => before[key] !== now[key], clock.wallNow());
    const untouched = Object.entries(before).filter(([key]) => !merged.documents.has(key));
    const adopted = outlineOf({
      ...state,
      documents: new Map([...state.documents, ...merged.documents]),
    });
    const accounts =
      newer.access && baseline.access && mergeAccess(access, newer.access, baseline.access);
    baseline = {
      ...baseline,
      ...(accounts && { access: accounts.baseline }),
      outline: {
        ...restored,
        ...Object.fromEntries(Object.entries(adopted).filter(([key]) => merged.documents.has(key))),
      },
      version: { generation: offered.generation, sequence: offered.sequence },
      digests: { ...Object.fromEntries(untouched), ...digestsOf(merged) },
    };
    await store.commit([
      ...(await writesOf(store, merged)),
      ...documentWrites(accounts?.documents ?? new Map()),
      put('baseline', baseline),
      { kind: 'document.delete', collection, id: 'received' },
    ]);
    state = await readState(store);
    access = await readAccess();
    const action = 'outline' in newer ? 'stopped the services' : 'adopted services and volumes';
    log.warn(`${action} that are newer than the backup`, {
      ...baseline.version,
    });
  }

  async function publish(): Promise<number> {
    if (!hasChanges || keepers().length === 0) return idleMs;
    if (clock.now() < pauseEndMs) return pauseEndMs - clock.now();
    // Store the version first, so that no backup is newer than a state with a higher version.
    version = { generation, sequence: version.sequence + 1 };
    await store.commit([put('version', version)]);
    hasChanges = false;
    let bytes = 0;
    const accounts = backupSettings.isEnabled ? [accessStateOf(access)] : [];
    const seal = (documents: unknown, tasks: unknown, outline: Outline | null = null) => {
      const text = JSON.stringify([documents, tasks, outline, ...accounts]);
      bytes += text.length;
      return secretBox.seal(nameOf(version), gzipSync(text).toString('base64'));
    };
    const all = [...state.documents];
    const replicas = [...state.replicas];
    const withoutSecrets = all.filter(([key]) => !key.startsWith('secrets/'));
    // Without automatic backups, no secret is stored on workers, but a manual backup can still be restored.
    let sealed = seal(backupSettings.isEnabled ? all : withoutSecrets, replicas);
    if (sealed.length > sealedLengthMax) {
      sealed = seal(withoutSecrets, replicas);
      const omitted = sealed.length > sealedLengthMax ? 'services' : 'secrets';
      log.warn(
        `the ${omitted} are too large to copy to workers; a restore loses their latest changes`,
      );
    }
    if (sealed.length > sealedLengthMax) sealed = seal([], [], outlineOf(state));
    if (sealed.length <= sealedLengthMax) {
      published = { ...version, sealed };
      for (const id of keepers().filter(
        (it) => nodeDirectory.live(it)?.registration?.service_state,
      )) {
        links.get(id)?.send({ message_type: 'service_state', data: published });
        bytes += sealed.length;
      }
    }
    pauseEndMs = clock.now() + Math.max(pauseMsMin, bytes / bytesPerMs);
    return idleMs;
  }

  return {
    async start() {
      state = await readState(store);
      access = await readAccess();
      version = (await read('version')) ?? noVersion;
      baseline = await read('baseline');
      if (version.generation < generation) {
        baseline = {
          version,
          caFingerprint: caState().caFingerprint,
          keysVoidBefore: caState().keysVoidBefore,
          digests: digestsOf(state),
          outline: outlineOf(state),
          ...(backupSettings.isEnabled && { access: accessBaselineOf(access) }),
        };
        version = { generation, sequence: 0 };
        await store.commit([put('baseline', baseline), put('version', version)]);
      }
      for (const offered of [await read('received'), await context.stateFile.read()])
        if (offered) await adopt(offered);
      hasChanges = state.documents.size > 0 || version.sequence > 0;
      unsubscribe = archiver.onCommit((writes) => {
        const concerns = (write: Write) =>
          follow(state, write) || (backupSettings.isEnabled && followAccess(access, write));
        if (writes.filter(concerns).length === 0) return;
        hasChanges = true;
        loop?.wake();
      });
      loop = repeat(clock, publish, () => retryMs);
    },
    async stop() {
      unsubscribe();
      await loop?.stop();
    },
    beforeRegister(nodeId, { message_type: type, data }, session) {
      if (isRestarting) return true;
      if (ignored.has(nodeId) || !links.mayAccept(nodeId, 'service_state')) return false;
      if (type === 'register' && isWanted(data.service_state ?? noVersion)) {
        session.send({ message_type: 'service_state_wanted', data: {} });
        return true;
      }
      if (type !== 'service_state') return false;
      isRestarting = open(data) !== null;
      if (isRestarting) {
        store.commit([put('received', data)]).then(context.restartController, (error: unknown) => {
          isRestarting = false;
          log.error('failed to store the service state of a node', { problem: errorText(error) });
        });
      } else {
        log.warn('ignoring the invalid service state of a node', { node: nodeId });
        ignored.add(nodeId);
        session.close();
      }
      return true;
    },
    onRegister(nodeId, { service_state: kept }) {
      if (hasChanges) loop?.wake();
      if (!published || !kept || !isNewerState(published, kept)) return [];
      return keepers().includes(nodeId) ? [{ message_type: 'service_state', data: published }] : [];
    },
  };
}

async function readDocuments(store: Store, names: readonly string[]) {
  const documents = new Map<string, unknown>();
  for (const name of names)
    for (const { id, body } of await store.documents(name)) documents.set(`${name}/${id}`, body);
  return documents;
}

async function readState(store: Store): Promise<ServiceState> {
  const documents = await readDocuments(store, stateCollections);
  const hasServices = documents.keys().some((key) => key.startsWith('services/'));
  const tasks = hasServices ? await store.activeTasks() : [];
  const replicas = tasks.filter(({ group }) => group?.kind === 'service');
  return { documents, replicas: new Map(replicas.map((task) => [task.id, task])) };
}

/** Applies a committed write to the state, and returns whether it concerns the state. */
function follow({ documents, replicas }: ServiceState, write: Write): boolean {
  if ('task' in write && write.task.group?.kind === 'service') {
    if (isTerminal(write.task.state)) replicas.delete(write.task.id);
    else replicas.set(write.task.id, { ...write.task });
    return true;
  }
  if (!('collection' in write) || !stateCollections.includes(write.collection)) return false;
  if ('body' in write) documents.set(`${write.collection}/${write.id}`, write.body);
  else documents.delete(`${write.collection}/${write.id}`);
  return true;
}

/** Applies a committed write to the documents, and returns whether workers must learn of it. */
function followAccess(documents: Map<string, unknown>, write: Write): boolean {
  if (!('collection' in write) || !accessCollections.includes(write.collection)) return false;
  const key = `${write.collection}/${write.id}`;
  const before = documents.get(key);
  if ('body' in write) documents.set(key, write.body);
  else documents.delete(key);
  return mayEndAccess(key, before, documents.get(key));
}

function digestsOf({ documents, replicas }: ServiceState): Record<string, string> {
  const digests: Record<string, string> = {};
  for (const [key, body] of documents)
    if (body !== undefined) digests[key] = hash('sha256', JSON.stringify(body)).slice(0, 16);
  for (const [id, { attempt, state }] of replicas) digests[id] = `${attempt} ${state}`;
  return digests;
}

async function writesOf(store: Store, { documents, replicas }: ServiceState): Promise<Write[]> {
  const known = new Set((await store.tasksOf([...replicas.keys()])).map(({ id }) => id));
  return [
    ...documentWrites(documents),
    ...[...replicas].map(
      ([id, task]): Write => ({ kind: known.has(id) ? 'task.update' : 'task.insert', task }),
    ),
  ];
}

function documentWrites(documents: ReadonlyMap<string, unknown>): Write[] {
  return [...documents].map(([key, body]): Write => {
    const at = key.indexOf('/');
    // Each key starts with the name of its collection.
    const place = { collection: key.slice(0, at) as CollectionName, id: key.slice(at + 1) };
    return body === undefined
      ? { kind: 'document.delete', ...place }
      : { kind: 'document.put', ...place, body };
  });
}
