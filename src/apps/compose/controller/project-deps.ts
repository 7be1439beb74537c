/** The parts of the controller that projects use. */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import type { Admission } from '../../../core/tasks/admission/admission.ts';
import type { FileOperations } from '../../../core/tasks/controller/files.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { Secrets } from '../../secrets/controller.ts';
import type { ServiceOperations } from '../../services/controller/operations.ts';
import type { Services } from '../../services/controller/services.ts';
import type { ServiceUpdates } from '../../services/controller/storage.ts';
import type { Removals } from '../../volumes/controller/removals.ts';
import type { Volumes } from '../../volumes/controller.ts';

export interface ProjectDeps {
  readonly access: Authoriser;
  readonly clock: Clock;
  readonly links: Pick<Links, 'request'>;
  /** The id of the node that this controller runs on. */
  ownNodeId(): string;
  readonly services: Services;
  readonly operations: ServiceOperations;
  readonly secrets: Secrets;
  readonly volumes: Pick<
    Volumes,
    'all' | 'find' | 'findUsed' | 'markSuperseded' | 'stepsToSetHomes'
  >;
  readonly updates: ServiceUpdates;
  readonly removals: Removals;
  readonly admission: Admission;
  readonly files: Pick<FileOperations, 'storeBlob'>;
  readonly queue: { readonly dispatcher: DispatcherView };
}
