/** Finds what a backup covers: the data, the services and the definition of an application. */

import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { Secrets } from '../../secrets/controller.ts';
import type { MoveDeps } from '../../volumes/controller/moves.ts';
import {
  type Application,
  type ApplicationRef,
  mountPointsOf,
  ownDataOf,
  ownerKey,
} from '../../volumes/model/application.ts';
import type { PartNames } from '../../volumes/model/part-names.ts';
import type { BackupPlace, BackupRecord } from '../model/backup.ts';
import type { Manifest, SavedPart } from '../model/backup-format.ts';
import { type Selection, type SelectionSettings, selectionOf } from '../model/selection.ts';
import { requireCurrentRights } from './backup-rights.ts';
import type { Definitions } from './definitions.ts';
import type { Repositories } from './repositories.ts';
import type { RestoreRecords } from './restore-records.ts';

export interface BackupDeps extends MoveDeps {
  readonly store: Store;
  readonly clusterId: string;
  readonly repositories: Repositories;
  readonly restoreRecords: RestoreRecords;
  readonly definitions: Definitions;
  readonly identities: Pick<Identities, 'lastingRoleOf'>;
  readonly secrets: Pick<Secrets, 'find' | 'open' | 'holds' | 'box'>;
}

export class BackupSubjects {
  readonly #deps: BackupDeps;

  constructor(deps: BackupDeps) {
    this.#deps = deps;
  }

  ownerOf({ kind, name }: ApplicationRef) {
    const { volumes, services } = this.#deps;
    if (kind === 'volume') return volumes.find(name);
    return kind === 'project' ? services.findProject(name) : services.find(name);
  }

  namesOf(ref: ApplicationRef): PartNames {
    return this.#deps.applications.namesOf(ownDataOf(ref, this.#deps.services.all));
  }

  selectionOf(settings: ApplicationRef & SelectionSettings): Selection {
    return selectionOf(
      ownDataOf(settings, this.#deps.services.all),
      this.namesOf(settings),
      settings,
    );
  }

  dataOf(settings: ApplicationRef & SelectionSettings): Application {
    return this.selectionOf(settings).data;
  }

  placeOf(record: BackupRecord): BackupPlace {
    const { applications, repositories } = this.#deps;
    const { name, repository } = record;
    const [nodeId = repository.nodeId ?? repositories.anyWorker()] = applications.nodesOf(
      this.affectedBy(record),
    );
    return { name, repository, nodeId };
  }

  /** The data, and the services that the backup stops. Throws if the settings do not cover one of them. */
  affectedBy(record: BackupRecord): Application {
    const { applications } = this.#deps;
    const data = this.dataOf(record);
    const affected = record.stops ? applications.withUsers(data) : data;
    requireCurrentRights(this.#deps, record.repository, [
      ...this.definedBy(record),
      ...applications.recordsOf(affected),
    ]);
    const foreign = applications
      .recordsOf(affected)
      .find((it) => !record.owners.includes(ownerKey(it)));
    if (foreign === undefined) return affected;
    throw new MusterError('PERMISSION_DENIED', `${foreign.name} has another owner`, {
      details: 'save the backup settings again, with --to and --password-secret',
    });
  }

  /** The project and services whose specs a backup contains. */
  definedBy(ref: ApplicationRef) {
    const project = ref.kind === 'project' ? this.ownerOf(ref) : undefined;
    return [...(project ? [project] : []), ...ownDataOf(ref, this.#deps.services.all).services];
  }

  mountsOf(ref: ApplicationRef, source: string, isFile: boolean): SavedPart['mounts'] {
    const mounts = mountPointsOf(ownDataOf(ref, this.#deps.services.all).services, source);
    return mounts.map((it) => (isFile ? { ...it, subpath: 'file' } : it));
  }

  /** Describes the present state, without its parts, and with only the secrets that `reader` may read. */
  async manifestOf(ref: ApplicationRef, nodeId: string, reader: Owned, hasDefinition = true) {
    const { access, identities, secrets, definitions } = this.#deps;
    const { definition, warnings } = hasDefinition
      ? await definitions.of(ref)
      : { definition: null, warnings: [] };
    const actor = access.ownerOf(reader, identities.lastingRoleOf(reader));
    // A secret is at least as confidential as the variables in a spec. A grant allows only its use.
    const mayRead = (owned: Owned | undefined) =>
      owned !== undefined && access.may(actor, 'service.readSpec', owned);
    const services = definition === null ? [] : ownDataOf(ref, this.#deps.services.all).services;
    const specs = services.map(({ spec }) => spec);
    const names = [...new Set(specs.flatMap((spec) => Object.keys(spec.secrets ?? {})))];
    const readable = names.filter((it) => mayRead(secrets.find(it)));
    const blobs = new Map(
      specs.flatMap(blobsOf).map(({ sha256, size_bytes }) => [sha256, { sha256, size_bytes }]),
    );
    const work = this.ownerOf(ref) ?? reader;
    const manifest: Omit<Manifest, 'parts'> = {
      format: 1,
      owner: { name: work.owner, id: work.ownerId, role: identities.lastingRoleOf(work) },
      kind: ref.kind,
      node: this.#deps.nodeDirectory.live(nodeId)?.name ?? '',
      directories: [...this.namesOf(ref).directories],
      definition,
      blobs: [...blobs.values()],
      secrets: readable.map((it) => ({ name: it, value: secrets.open(it) })),
    };
    return {
      manifest,
      omitted: names
        .filter((it) => !readable.includes(it))
        .map(
          (it) => `the secret ${it} is not in the backup, because ${reader.owner} may not read it`,
        )
        .concat(warnings),
    };
  }
}
