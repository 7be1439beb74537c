/** The interfaces through which services use volumes and secrets, which are built on top of them. */

import type { Owned } from '../../../lib/principals.ts';
import type { Call } from '../../../platform/controller.ts';
import type { Step } from '../../../platform/store/controller/collection.ts';
import type { MovedPath } from '../model/data-location.ts';
import type { ServiceRecord } from '../model/service.ts';
import type { ComposeProject } from '../projects/model/project.ts';

/** The part of a volume's record that services read. */
export interface ServiceVolume extends Owned {
  readonly name: string;
  readonly nodeId: string;
  readonly project?: ComposeProject;
  readonly movedPath?: MovedPath | undefined;
  readonly setAsideFrom?: string;
  readonly writtenBy?: { readonly serviceId: string; readonly hasData: boolean };
}

/** Implemented and documented by `Volumes`. */
export interface ServiceVolumes {
  readonly all: readonly ServiceVolume[];
  find(name: string): ServiceVolume | undefined;
  findUsed(name: string): ServiceVolume | undefined;
  assign(names: readonly string[], project: ComposeProject | undefined): readonly Step[];
  stepsToDiscard(volume: ServiceVolume): readonly Step[];
  replicaRule(service: ServiceRecord, all: readonly ServiceRecord[]): 'held' | 'leased' | undefined;
}

/** Implemented and documented by `Secrets`. */
export interface ServiceSecrets {
  find(name: string): Owned | undefined;
  open(name: string): string;
  digestOf(text: string): string;
}

/** A project, or a service outside any project. */
export interface Updated {
  readonly kind: 'project' | 'service';
  readonly name: string;
}

/** Implemented and documented by `Updates`. */
export interface ServiceUpdates {
  isBackedUp(updated: Updated): boolean;
  start(
    kind: 'update' | 'rollback',
    updated: Updated,
    call: Pick<Call, 'caller' | 'commit'>,
    apply: (commit: Call['commit']) => Promise<unknown>,
  ): string;
}
