/** Authorises the use of restic repositories, and reads and writes the backups in them. */

import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { Readable } from 'node:stream';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { Blobs } from '../../../core/task-files/ports/blobs.ts';
import type { FileOperations } from '../../../core/tasks/controller/files.ts';
import { userRefusal } from '../../../domain/nodes/served-shares.ts';
import { isInside, missingShare, shareNamesAround } from '../../../domain/nodes/shares.ts';
import type {
  Repository,
  SnapshotOccasion,
  snapshotPaths,
} from '../../../execution/volumes/model/jobs.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { MusterError } from '../../../lib/errors.ts';
import { ownedBy } from '../../../lib/principals.ts';
import { matches } from '../../../lib/validate.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Secrets } from '../../secrets/controller.ts';
import { serviceLimits } from '../../services/limits.ts';
import type { RepositoryOptions } from '../api.ts';
import type { VolumeRecord } from '../controller.ts';
import {
  defaultPasswordSecret,
  parseDestination,
  type RepositoryRef,
  type SecretRef,
} from '../model/backup.ts';
import {
  type BackupSet,
  Manifest,
  parseSnapshots,
  type ResticSnapshots,
  readManifest,
} from '../model/backup-format.ts';
import type { ApplicationDeps } from './applications.ts';
import { requireCurrentRights } from './backup-rights.ts';
import type { Content } from './copier.ts';
import type { Tracker, Warnings } from './operations.ts';

export interface RepositoryDeps extends ApplicationDeps {
  readonly secrets: Pick<Secrets, 'find' | 'open'>;
  readonly identities: Pick<Identities, 'lastingRoleOf'>;
  readonly blobs: Pick<Blobs, 'get'>;
  readonly files: Pick<FileOperations, 'storeBlob'>;
}

/** The backups of one application. */
export interface BackupPlace {
  readonly name: string;
  readonly repository: RepositoryRef;
  /** The node of the data, which also connects to S3. */
  readonly nodeId: string;
}

/** A backup that is being saved. */
export interface SetPlace extends BackupPlace {
  readonly set: string;
  readonly host: string;
  readonly before?: SnapshotOccasion | undefined;
}

/** Something that the user must set up before a repository can be used. */
interface Prerequisite {
  readonly code: 'NOT_FOUND' | 'INVALID_ARGUMENT';
  readonly problem: string;
  readonly step: string;
}

type BackedUp = Pick<VolumeRecord, 'name' | 'owner'> & { readonly nodeId?: string | undefined };

/** The limit of the job `forget`. Later backups delete the remaining snapshots. */
const prunedMax = 1000;

export class Repositories {
  readonly #deps: RepositoryDeps;

  constructor(deps: RepositoryDeps) {
    this.#deps = deps;
  }

  /**
   * Returns the id of a node for data that has none yet. It prefers a node that shares the directory.
   * The node receives the repository's password, so a lent one is chosen only if no other is online.
   */
  anyWorker(directory = ''): string {
    const trusted = this.#deps.nodeDirectory
      .list()
      .filter((it) => it.state === 'online' && !it.isUntrusted && it.roles.includes('worker'));
    const managed = trusted.filter(({ isLent }) => !isLent);
    const workers = managed.length > 0 ? managed : trusted;
    const worker =
      workers.find(({ lending }) =>
        lending?.rules.directories?.some((it) => isInside(directory, it)),
      ) ?? workers[0];
    if (worker) return worker.id;
    throw new MusterError('UNAVAILABLE', 'no trusted worker is online', {
      suggestion: 'see: muster nodes list',
    });
  }

  describe({ kind, location, nodeId }: RepositoryRef): string {
    const node =
      this.#deps.nodeDirectory.list().find(({ id }) => id === nodeId)?.name ?? 'a removed node';
    return { s3: `s3:${location}`, directory: `${node}:${location}`, managed: node }[kind];
  }

  /**
   * Whether the text of `--to` or `--from` refers to the repository.
   * @param dataNodeId The node of a directory for which the text names none. Undefined matches every node.
   */
  isNamedBy(repository: RepositoryRef, text: string, dataNodeId: string | undefined): boolean {
    if (text === this.describe(repository)) return true;
    const named = parseDestination(text);
    const isAt = (path: string) => posix.join(path, '/') === posix.join(repository.location, '/');
    if (named.kind !== repository.kind) return false;
    if (named.kind === 's3') return isAt(named.url);
    const nodeId = named.node ? this.#deps.nodeDirectory.find(named.node).id : dataNodeId;
    if (nodeId !== undefined && nodeId !== repository.nodeId) return false;
    return named.kind === 'managed' || isAt(named.path);
  }

  /** Reports all missing secrets and shares in one error. */
  resolve(
    caller: AuthenticatedCaller,
    text: string,
    options: RepositoryOptions,
    volume: BackedUp,
  ): RepositoryRef {
    const missing: Prerequisite[] = [];
    const repository = this.#resolve(caller, text, options, volume, missing);
    const [first] = missing;
    if (first === undefined) return repository;
    throw new MusterError(first.code, missing.map((it) => it.problem).join('; '), {
      suggestion: missing.map((it) => it.step).join('; then '),
    });
  }

  /** The result is valid only if nothing was appended to `missing`. */
  #resolve(
    caller: AuthenticatedCaller,
    text: string,
    options: RepositoryOptions,
    volume: BackedUp,
    missing: Prerequisite[],
  ): RepositoryRef {
    const { transfers, nodeDirectory } = this.#deps;
    const destination = parseDestination(text);
    const { kind } = destination;
    const secretOf = (name: string) => this.#secretOf(caller, name, volume.owner, missing);
    const password = secretOf(options.password_secret ?? defaultPasswordSecret);
    const { s3_region: region, s3_key_id_secret: keyId, s3_key_secret: key } = options;
    const chosenBy = { ...ownedBy(caller.principal), createdAt: this.#deps.clock.wallNow() };
    if (kind === 's3') {
      if (!this.#deps.access.may(caller, 'backup.useS3'))
        throw new MusterError('PERMISSION_DENIED', 'S3 requires permission for the host network', {
          suggestion: 'an admin can run: muster users limit USER --host-network',
        });
      const s3 = {
        keyId: secretOf(keyId ?? 'AWS_ACCESS_KEY_ID'),
        key: secretOf(key ?? 'AWS_SECRET_ACCESS_KEY'),
        ...(region !== undefined && { region }),
      };
      return { kind, location: destination.url, password, chosenBy, s3 };
    }
    if ((region ?? keyId ?? key) !== undefined)
      throw new MusterError('INVALID_ARGUMENT', 'the S3 options require an s3: repository');
    const node = destination.node ?? volume.nodeId;
    if (node === undefined)
      throw new MusterError('INVALID_ARGUMENT', `name the node of the repository: NODE:${text}`);
    const nodeId = transfers.storageNode(node);
    if (kind === 'managed') {
      const account = createHash('sha256').update(volume.owner).digest('hex').slice(0, 12);
      return { kind, location: `${volume.name}-${account}`, nodeId, password, chosenBy };
    }
    const { name, lending, isLent } = nodeDirectory.find(nodeId);
    const [share] = shareNamesAround(lending?.rules ?? {}, destination.path);
    const mount = { source: destination.path, writable: true, share };
    this.#deps.granted.requireShare(mount, { caller });
    const account = this.#deps.accountOf(caller.principal.actor);
    const refusal = userRefusal(lending?.rules ?? {}, destination.path, account);
    if (refusal !== null) throw new MusterError('PERMISSION_DENIED', refusal);
    const command = missingShare(lending?.rules ?? {}, mount);
    const isApproved =
      command !== undefined && !isLent && this.#deps.access.may(caller, 'workload.usePrivileges');
    if (command !== undefined && !isApproved)
      missing.push({
        code: 'INVALID_ARGUMENT',
        problem: `${name} does not share ${destination.path} for writing`,
        step: `on ${name}: ${shellWords(['mkdir', '-p', destination.path])} && ${command}`,
      });
    return {
      kind,
      location: destination.path,
      nodeId,
      password,
      account,
      chosenBy,
      isApproved,
      ...(share && { share }),
    };
  }

  #secretOf(
    caller: AuthenticatedCaller,
    name: string,
    volumeOwner: string,
    missing: Prerequisite[],
  ): SecretRef {
    const secret = this.#deps.secrets.find(name);
    if (secret === undefined) {
      missing.push({
        code: 'NOT_FOUND',
        problem: `the repository needs the secret ${name}`,
        step: `run \`muster secrets set ${name}\`, and keep a copy of the value outside the cluster`,
      });
      return { name, createdAt: 0 };
    }
    const advice = 'set a secret of your own, and name it with an option such as --password-secret';
    if (!this.#deps.access.may(caller, 'secret.manage', secret))
      throw new MusterError(
        'PERMISSION_DENIED',
        `using the secret ${name} of ${secret.owner} requires the admin role`,
        { suggestion: advice },
      );
    // Check a secret that belongs to another user. Any user can claim a default name such as
    // RESTIC_PASSWORD, and could then read the backups.
    if (secret.owner !== volumeOwner)
      this.#deps.access.requireEntrust(caller, secret, `the secret ${name}`, advice);
    return { name, createdAt: secret.createdAt };
  }

  #opened(repository: RepositoryRef): Repository {
    const { kind, location, password, s3, chosenBy, share, isApproved, mustExist } = repository;
    const { secrets, granted } = this.#deps;
    requireCurrentRights(this.#deps, repository);
    const named = { source: location, writable: true, share };
    // A grant on the share's name no longer covers the repository once that name has moved.
    const isMoved = granted.misnamedShare(named, repository.nodeId) !== undefined;
    const mount = isMoved ? { ...named, share: undefined } : named;
    const refusal =
      kind === 'directory' && granted.hostPathRefusal(chosenBy, { command: [] }, mount);
    if (refusal) throw refusal;
    const open = ({ name, createdAt }: SecretRef) => {
      // Compare the creation time, because another user could have created a new secret with the same
      // name.
      if (secrets.find(name)?.createdAt === createdAt) return secrets.open(name);
      throw new MusterError('NOT_FOUND', `the secret ${name} has been removed`, {
        details: 'set it again, and name the repository again, with --password-secret',
      });
    };
    const keys = s3 && { access_key_id: open(s3.keyId), secret_access_key: open(s3.key) };
    const region = s3?.region === undefined ? {} : { region: s3.region };
    return {
      kind,
      location,
      password: open(password),
      ...keys,
      ...region,
      ...(kind === 'directory' && { user: granted.shareUserOf(chosenBy, { command: [] }, mount) }),
      ...(isApproved && { is_approved: true }),
      ...(mustExist && kind === 'directory' && { must_exist: true }),
    };
  }

  async list(place: BackupPlace, signal = this.#deps.stopping): Promise<ResticSnapshots> {
    const { jobs } = this.#deps;
    const job = {
      action: 'snapshots',
      name: place.name,
      repository: this.#opened(place.repository),
    } as const;
    return parseSnapshots(await jobs.read({ ...placeOf(place), job }, signal));
  }

  #backupJob(
    { name, set, host, before, repository }: SetPlace,
    content: keyof typeof snapshotPaths,
  ) {
    return {
      action: 'backup',
      name,
      set,
      host,
      ...(before && { before }),
      content,
      repository: this.#opened(repository),
    } as const;
  }

  saveData(
    place: SetPlace,
    { id, names, paths, live, accounts }: Content & { readonly id: string },
    tracker: Tracker,
  ): Promise<Warnings> {
    const { jobs } = this.#deps;
    const [data, to] = [{ id, names, paths, live }, placeOf(place)];
    tracker.begin(`saving to ${this.describe(place.repository)}`);
    // The job `snapshot` has checked `accounts`, which need no access to the repository.
    if (to.nodeId === place.nodeId)
      return jobs.run(
        {
          ...to,
          accounts: to.accounts.length > 0 ? to.accounts : accounts,
          job: { ...this.#backupJob(place, 'directory'), data },
        },
        tracker.signal,
        { report: tracker.report },
      );
    return jobs.pipe(
      { nodeId: place.nodeId, accounts, job: { action: 'pack', ...data } },
      { ...to, job: this.#backupJob(place, 'archive') },
      tracker,
    );
  }

  async saveManifest(place: SetPlace, manifest: Manifest, signal: AbortSignal): Promise<void> {
    const { jobs, blobs } = this.#deps;
    const line = Buffer.from(`${JSON.stringify(manifest)}\n`);
    if (
      line.length > serviceLimits.backupManifestBytesMax ||
      !matches(Manifest, JSON.parse(String(line)))
    )
      throw new MusterError(
        'PAYLOAD_TOO_LARGE',
        `the definition of ${place.name} exceeds the limits of a backup`,
      );
    async function* content(): AsyncGenerator<Buffer> {
      yield line;
      for (const { sha256, size_bytes: sizeBytes } of manifest.blobs) {
        if (sizeBytes === 0) continue;
        const blob = await blobs.get(sha256);
        if (blob === undefined)
          throw new MusterError('NOT_FOUND', `the uploaded file ${sha256} is missing`, {
            details: `deploy ${place.name} again`,
          });
        yield* blob.stream;
      }
    }
    const input = Readable.from(content(), { objectMode: false }).on('error', () => {});
    try {
      await jobs.run({ ...placeOf(place), job: this.#backupJob(place, 'manifest') }, signal, {
        input,
      });
    } catch (error) {
      throw input.errored ?? error;
    } finally {
      input.destroy();
    }
  }

  async forget(place: BackupPlace, ids: readonly string[], signal: AbortSignal): Promise<void> {
    const { jobs } = this.#deps;
    const snapshots = ids.slice(0, prunedMax);
    const job = {
      action: 'forget',
      repository: this.#opened(place.repository),
      snapshots,
    } as const;
    if (snapshots.length > 0) await jobs.run({ ...placeOf(place), job }, signal);
  }

  /** Returns the manifest of a backup, and stores its blobs as uploads of the caller. */
  async loadManifest(
    caller: AuthenticatedCaller,
    place: BackupPlace,
    set: BackupSet,
  ): Promise<Manifest> {
    const { jobs, files, stopping } = this.#deps;
    const job = {
      action: 'dump',
      repository: this.#opened(place.repository),
      snapshot: set.manifest,
      content: 'manifest',
    } as const;
    return await jobs.consume({ ...placeOf(place), job }, stopping, (output) =>
      readManifest(output, (sha256, content) =>
        files.storeBlob(caller, sha256, Readable.from(content, { objectMode: false })),
      ),
    );
  }

  /** Makes the data of a backup the copy `id` on the node of the place. */
  loadData(
    place: BackupPlace,
    { data: snapshot, content }: BackupSet,
    id: string,
    tracker: Tracker,
  ): Promise<Warnings> {
    const { jobs } = this.#deps;
    const job = {
      action: 'dump',
      repository: this.#opened(place.repository),
      snapshot,
      content,
    } as const;
    const from = placeOf(place);
    tracker.begin(`reading from ${this.describe(place.repository)}`);
    if (from.nodeId === place.nodeId && content === 'directory')
      return jobs.run({ ...from, job: { ...job, into: id } }, tracker.signal, {
        report: tracker.report,
      });
    return jobs.pipe(
      { ...from, job },
      { nodeId: place.nodeId, job: { action: 'unpack', id } },
      tracker,
    );
  }
}

/** Where and on whose behalf the jobs of a repository run. */
function placeOf({ repository: { nodeId, account }, nodeId: defaultNodeId }: BackupPlace) {
  return { nodeId: nodeId ?? defaultNodeId, accounts: account === undefined ? [] : [account] };
}
