/** The parts of the controller that the service endpoints use. */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import type { Admission } from '../../../core/tasks/admission/admission.ts';
import type { BlobAccess } from '../../../core/tasks/controller/blob-access.ts';
import type { PlacementChecks } from '../../../core/tasks/model/placement-checks.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { AcmeCertificates } from '../../gateway/controller/acme-certificates.ts';
import type { ServiceHosts } from '../../gateway/controller/hosts.ts';
import type { Gateways } from '../../gateway/controller/reports.ts';
import type { GatewayStatuses } from '../../gateway/controller/statuses.ts';
import type { GrantedAccess } from '../grants/controller.ts';
import type { ServiceRecord } from '../model/service.ts';
import type { ServiceImagesDeps } from './images.ts';
import type { Services } from './services.ts';
import type { TaskCreators } from './spec-references.ts';
import type { ServiceUpdates, ServiceVolume, ServiceVolumes } from './storage.ts';

/**
 * Resolves an image name to a reference pinned by its current digest. Resolves with null if there
 * is no image, or if the registry does not respond within a few seconds.
 */
export type ImageByDigest = (name: string | undefined, login?: string) => Promise<string | null>;

export interface ServiceOperationsDeps
  extends TaskCreators,
    Pick<ServiceImagesDeps, 'links' | 'imageRelay'> {
  readonly access: Authoriser;
  readonly gateways: Gateways;
  readonly gatewayStatuses: Pick<GatewayStatuses, 'all' | 'retryPorts'>;
  readonly hosts: ServiceHosts;
  readonly acme: Pick<AcmeCertificates, 'problemOf'>;
  readonly services: Services;
  readonly volumes: Pick<ServiceVolumes, 'all' | 'find' | 'findUsed' | 'assign' | 'stepsToDiscard'>;
  readonly admission: Admission;
  readonly granted: GrantedAccess;
  readonly blobAccess: Pick<BlobAccess, 'sizesOf'>;
  readonly identities: Pick<Identities, 'hasUser'>;
  readonly clock: Clock;
  imageByDigest: ImageByDigest;
  isVolumeEmpty(volume: ServiceVolume): Promise<boolean>;
  /** Whether nothing but this service refers to the volume, and no operation or replication covers it. */
  isOnlyUser(service: ServiceRecord, volume: string): boolean;
  /** Deletes the files of discarded volumes now. */
  clearDiscarded(): void;
  /** Describes the operation on its data that keeps a service stopped. */
  holdOn(service: string): string | undefined;
  updates(): ServiceUpdates;
  openSecret(name: string): string;
  /** See `Secrets.digestOf`. */
  digestOf(this: void, text: string): string;
  stableName(): string | null;
  readonly nodeDirectory: Pick<NodeDirectory, 'list'>;
  readonly queue: {
    readonly dispatcher: DispatcherView;
    retryNow(taskId: string): void;
    readonly placement: Pick<PlacementChecks, 'checkPolicies' | 'policyWarnings'>;
  };
}
