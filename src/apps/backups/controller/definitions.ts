/** The interface through which backups save and deploy projects and services. Compose implements it. */

import type { AccessItem } from '../../../domain/changes/allow.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { AuditedCommit } from '../../../platform/store/controller/collection.ts';
import type { ComposeProject } from '../../services/projects/model/project.ts';
import type { ApplicationRef } from '../../volumes/model/application.ts';
import type { RestorePlanView } from '../api.ts';
import type { Manifest } from '../model/backup-format.ts';

export interface RestoreTerms {
  readonly name: string;
  readonly nodeId: string;
  /** The user has chosen the node, which then replaces the selector in the backup. */
  readonly isNodeChosen: boolean;
  readonly nodeDirectory: string | undefined;
  readonly allow: readonly string[];
  readonly confirmsLosses: boolean;
}

/** A deployment that has passed admission and approval. */
export interface PlannedDefinition {
  /** As they will run on the node. */
  readonly specs: readonly TaskSpec[];
  readonly project?: ComposeProject;
  /** The existing services whose variables or secrets change. */
  readonly settings: RestorePlanView['settings'];
  /** Whether a path that no service mounts for writing may be restored. */
  mayWrite(source: string): boolean;
  /** See `ServiceImages.require`. */
  requireImages(this: void): Promise<void>;
  /** Checks the deployment again, and stores it with `commit`. */
  apply(commit: AuditedCommit): Promise<unknown>;
}

/** What the deployment in a backup uses, before any check. */
export interface DefinitionNeeds {
  readonly services: readonly {
    readonly spec: TaskSpec;
    readonly domains: readonly string[] | undefined;
  }[];
  /** The items that `Definitions.plan` requires in `allow`. */
  readonly access: readonly AccessItem[];
}

export interface SavedDefinition {
  /** Null for a volume, and for one service of a project. */
  readonly definition: unknown;
  /** What a restore will not bring back. */
  readonly warnings: readonly string[];
}

export type ImageChange = RestorePlanView['images'][number];

export interface Definitions {
  /** Returns what a deployment needs, including passwords. The caller must have checked the access. */
  of(ref: ApplicationRef): Promise<SavedDefinition>;
  needsOf(
    caller: AuthenticatedCaller,
    manifest: Manifest,
    terms: RestoreTerms,
  ): Promise<DefinitionNeeds>;
  /** Rejects like a deployment. */
  plan(
    caller: AuthenticatedCaller,
    manifest: Manifest,
    terms: RestoreTerms,
  ): Promise<PlannedDefinition>;
  /** The services that would get another image than they have now. */
  changedImages(manifest: Manifest, planned: PlannedDefinition): Promise<readonly ImageChange[]>;
}
