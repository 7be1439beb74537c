/** Authorises the use of restic repositories, and reads and writes the backups in them. */

import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { Readable } from 'node:stream';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { Blobs } from '../../../core/task-files/ports/blobs.ts';
import type { FileOperations } from '../../../core/tasks/controller/files.ts';
import { userRefusal } from '../../../domain/nodes/served-shares.ts';
import { isInside, missingShare, shareNamesAround } from '../../../domain/nodes/shares.ts';
import type { Repository, ResticJob } from '../../../execution/volumes/model/jobs.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { MusterError } from '../../../lib/errors.ts';
import { ownedBy } from '../../../lib/principals.ts';
import { matches } from '../../../lib/validate.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Secrets } from '../../secrets/controller.ts';
import { serviceLimits } from '../../services/limits.ts';
import type { ApplicationDeps } from '../../volumes/controller/applications.ts';
import type { Content } from '../../volumes/controller/copier.ts';
import type { Tracker, Warnings } from '../../volumes/controller/operations.ts';
import type { VolumeRecord } from '../../volumes/controller.ts';
import { type RepositoryOptions } from '../api.ts';
import {
  type BackupPlace,
  type Destination,
  dataSubsets,
  defaultPasswordSecret,
  parseDestination,
  type RepositoryRef,
  type SecretRef,
} from '../model/backup.ts';
import {
  type BackupSet,
  type ListedPath,
  listedPath,
  Manifest,
  parseSnapshots,
  type ResticSnapshots,
  readManifest,
} from '../model/backup-format.ts';
import { type Fetch } from '../model/restore-plan.ts';
import { requireCurrentRights } from './backup-rights.ts';

export interface RepositoryDeps extends ApplicationDeps {
  readonly secrets: Pick<Secrets, 'find' | 'open'>;
  readonly identities: Pick<Identities, 'lastingRoleOf'>;
  readonly blobs: Pick<Blobs, 'get'>;
  readonly files: Pick<FileOperations, 'storeBlob'>;
}

/** A backup that is being saved. */
export interface SetPlace extends BackupPlace {
  readonly tags: readonly string[];
  readonly host: string;
  /** Wall-clock ms. */
  readonly at: number;
}

/** Something that the user must set up before a repository can be used. */
interface Prerequisite {
  readonly code: 'NOT_FOUND' | 'INVALID_ARGUMENT';
  readonly problem: string;
  readonly step: string;
}

type WithoutRepository<Job> = Job extends unknown ? Omit<Job, 'repository'> : never;
type BackedUp = Pick<VolumeRecord, 'name' | 'owner'> & { readonly nodeId?: string | undefined };

/** The limit of the job `forget`. */
const prunedMax = 1000;

/** Ends the name of each managed repository, so that a later owner of a name gets another one. */
export const suffixFor = (owner: string) =>
  `-${createHash('sha256').update(owner).digest('hex').slice(0, 12)}`;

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
    if (kind === 'managed') return node;
    return `${kind === 'directory' ? node : kind}:${location}`;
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
    if ('url' in named) return isAt(named.url);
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
    checkOptions(kind, options);
    const chosenBy = { ...ownedBy(caller.principal), createdAt: this.#deps.clock.wallNow() };
    if ('url' in destination) {
      if (!this.#deps.access.may(caller, 'backup.useServer'))
        throw new MusterError(
          'PERMISSION_DENIED',
          `${kind.toUpperCase()} requires permission for the host network`,
          {
            suggestion: 'an admin can run: muster users limit USER --host-network',
          },
        );
      return {
        kind,
        location: destination.url,
        password,
        chosenBy,
        ...credentialsOf(kind, options, secretOf),
      };
    }
    const node = destination.node ?? volume.nodeId;
    if (node === undefined)
      throw new MusterError('INVALID_ARGUMENT', `name the node of the repository: NODE:${text}`);
    const nodeId = transfers.storageNode(node);
    if (destination.kind === 'managed') {
      return { kind, location: volume.name + suffixFor(volume.owner), nodeId, password, chosenBy };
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
    const login = repository.login && open(repository.login);
    // restic prints the user name in its errors, and the whole secret would become that name.
    if (kind === 'rest' && login?.includes(':') === false)
      throw new MusterError(
        'INVALID_ARGUMENT',
        `the secret ${repository.login?.name} is not a login`,
        { details: 'for a REST server, set it to USER:PASSWORD' },
      );
    const region = s3?.region === undefined ? {} : { region: s3.region };
    return {
      kind,
      location,
      password: open(password),
      ...keys,
      ...region,
      ...(login !== undefined && { login }),
      ...(repository.hostKey && { host_key: repository.hostKey }),
      ...(kind === 'directory' && { user: granted.shareUserOf(chosenBy, { command: [] }, mount) }),
      ...(isApproved && { is_approved: true }),
      ...(mustExist && { must_exist: true }),
    };
  }

  /** Runs a job where the repository is, and returns its output. */
  #read(
    place: BackupPlace,
    job: WithoutRepository<ResticJob>,
    signal: AbortSignal,
  ): Promise<string> {
    const placed = this.#placed(place, job);
    return this.#deps.jobs.read(placed, signal);
  }

  #placed({ repository, nodeId }: BackupPlace, job: WithoutRepository<ResticJob>) {
    return {
      nodeId: repository.nodeId ?? nodeId,
      accounts: repository.account === undefined ? [] : [repository.account],
      job: { ...job, repository: this.#opened(repository) },
    };
  }

  /**
   * Runs a job on the node of the data, to which another node serves its repository.
   * @param peer Names that repository in the locks and the cache of the job.
   */
  #runBesideData(
    place: BackupPlace,
    job: WithoutRepository<ResticJob>,
    { peer, accounts }: { readonly peer: string; readonly accounts: readonly string[] },
    tracker: Tracker,
  ): Promise<Warnings> {
    const { jobs } = this.#deps;
    const own = this.#placed(place, job);
    // An earlier job has checked `accounts`, which need no access to the repository.
    if (own.nodeId === place.nodeId)
      return jobs.run(own.accounts.length > 0 ? own : { ...own, accounts }, tracker.signal, {
        report: tracker.report,
      });
    const repository = {
      kind: 'peer',
      location: peer,
      password: own.job.repository.password,
    } as const;
    return jobs.pipe(
      { nodeId: place.nodeId, accounts, job: { ...job, repository } },
      this.#placed(place, { action: 'serve', is_writable: job.action === 'backup' }),
      tracker,
    );
  }

  /** Lists the snapshots of the name, or all if it is empty. */
  async list(place: BackupPlace, signal: AbortSignal): Promise<ResticSnapshots> {
    const { name } = place;
    return parseSnapshots(
      await this.#read(place, { action: 'snapshots', ...(name && { name }) }, signal),
    );
  }

  /** Must precede every change. Returns `peer` for `saveData`. */
  prepare(place: BackupPlace, signal: AbortSignal, report?: Tracker['report']): Promise<string> {
    return this.#deps.jobs.read(this.#placed(place, { action: 'prepare' }), signal, [], report);
  }

  async saveData(
    place: SetPlace,
    { fromId: _fromId, accounts, ...data }: Content & { readonly id: string },
    { peer, parent }: { readonly peer: string; readonly parent: string | undefined },
    tracker: Tracker,
  ) {
    const { tags, host, at } = place;
    const result: { addedBytes: number | null } = { addedBytes: null };
    const report: Tracker['report'] = (progress) => {
      result.addedBytes = progress.added_bytes ?? result.addedBytes;
      tracker.report(progress);
    };
    tracker.begin(`saving to ${this.describe(place.repository)}`);
    const job = { action: 'backup', tags, host, at, data, ...(parent && { parent }) } as const;
    const warnings = await this.#runBesideData(
      place,
      job,
      { peer, accounts },
      { ...tracker, report },
    );
    return { ...result, warnings };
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
      const { tags, host, at } = place;
      await jobs.run(this.#placed(place, { action: 'backup', tags, host, at }), signal, {
        input,
      });
    } catch (error) {
      throw input.errored ?? error;
    } finally {
      input.destroy();
    }
  }

  async forget(place: BackupPlace, ids: readonly string[], signal: AbortSignal): Promise<void> {
    for (let at = 0; at < ids.length; at += prunedMax)
      await this.#read(
        place,
        { action: 'forget', snapshots: ids.slice(at, at + prunedMax) },
        signal,
      );
  }

  /** Deletes the data that no snapshot uses, and the locks of the backup that has left it. */
  async dropUnused(place: BackupPlace, signal: AbortSignal): Promise<void> {
    await this.prepare(place, signal);
    await this.#read(place, { action: 'forget', snapshots: [] }, signal);
  }

  /** Identifies the file system of a repository on a node. See `DiskSpace`. */
  diskOf(place: BackupPlace, signal: AbortSignal): Promise<string> {
    return this.#read(place, { action: 'repository-disk' }, signal);
  }

  /**
   * Returns the size of the repository in bytes, or null for a server.
   * @param read The part of the data that is read too.
   */
  async check(
    place: BackupPlace,
    read: number | 'all' | undefined,
    signal: AbortSignal,
  ): Promise<number | null> {
    const subset = read === 'all' ? '1/1' : `${read}/${dataSubsets}`;
    const job = { action: 'check', ...(read && { subset }) } as const;
    const [kibibytes] = /^\d{1,12}/.exec(await this.#read(place, job, signal)) ?? [];
    return kibibytes ? Number(kibibytes) * 1024 : null;
  }

  /** Returns the manifest of a backup, and stores its blobs as uploads of the caller. */
  async loadManifest(
    caller: AuthenticatedCaller,
    place: BackupPlace,
    set: BackupSet,
    signal: AbortSignal,
  ): Promise<Manifest> {
    const { jobs, files } = this.#deps;
    return await jobs.consume(
      this.#placed(place, { action: 'dump', snapshot: set.manifest }),
      signal,
      (output) =>
        readManifest(output, (sha256, content) =>
          files.storeBlob(caller, sha256, Readable.from(content, { objectMode: false })),
        ),
    );
  }

  async partsOf(place: BackupPlace, set: BackupSet, signal: AbortSignal) {
    const { parts } = await this.#deps.jobs.consume(
      this.#placed(place, { action: 'dump', snapshot: set.manifest }),
      signal,
      (output) => readManifest(output, async () => {}),
    );
    return parts;
  }

  /** Describes a path of a snapshot. Undefined if it has no such path. */
  find(
    place: BackupPlace,
    snapshot: string,
    path: string,
    signal: AbortSignal,
  ): Promise<ListedPath | undefined> {
    return this.#deps.jobs.consume(
      this.#placed(place, { action: 'list-files', snapshot, path }),
      signal,
      (output) => listedPath(output, path),
    );
  }

  async verify(
    place: BackupPlace,
    snapshot: string,
    path: string,
    signal: AbortSignal,
  ): Promise<void> {
    await this.#read(place, { action: 'verify', snapshot, path }, signal);
  }

  /** Restores parts into the copy `into` on the node of the place. */
  fetch(
    place: BackupPlace,
    { bytes, ...fetch }: Fetch,
    into: string,
    tracker: Tracker,
  ): Promise<Warnings> {
    tracker.begin(`reading from ${this.describe(place.repository)}`);
    tracker.report({ total_bytes: bytes });
    return this.#runBesideData(
      place,
      { action: 'fetch', into, ...fetch },
      { peer: 'restore', accounts: [] },
      tracker,
    );
  }
}

function checkOptions(kind: Destination['kind'], options: RepositoryOptions): void {
  const { s3_region, s3_key_id_secret, s3_key_secret, login_secret, host_key } = options;
  if (kind !== 's3' && (s3_region ?? s3_key_id_secret ?? s3_key_secret))
    throw new MusterError('INVALID_ARGUMENT', 'the S3 options require an s3: repository');
  if (kind === 'sftp' && !(login_secret && host_key))
    throw new MusterError('INVALID_ARGUMENT', 'SFTP requires --login-secret and --host-key', {
      suggestion:
        "store a private key with `muster secrets set NAME <FILE`, and pass the content of the server's /etc/ssh/ssh_host_ed25519_key.pub",
    });
  if (kind !== 'sftp' && (host_key ?? (kind !== 'rest' && login_secret)))
    throw new MusterError(
      'INVALID_ARGUMENT',
      '--host-key requires an sftp: repository, and --login-secret also a rest: one',
    );
}

function credentialsOf(
  kind: Destination['kind'],
  options: RepositoryOptions,
  secretOf: (name: string) => SecretRef,
): Pick<RepositoryRef, 's3' | 'login' | 'hostKey'> {
  const { s3_region: region, login_secret: login, host_key: hostKey } = options;
  if (kind !== 's3')
    return { ...(login && { login: secretOf(login) }), ...(hostKey && { hostKey }) };
  const keyId = secretOf(options.s3_key_id_secret ?? 'AWS_ACCESS_KEY_ID');
  const key = secretOf(options.s3_key_secret ?? 'AWS_SECRET_ACCESS_KEY');
  return { s3: { keyId, key, ...(region && { region }) } };
}
