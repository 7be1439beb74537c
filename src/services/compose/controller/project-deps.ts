/** The parts of the controller that projects use. */

import type { Authoriser } from '../../../access/controller.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { DispatcherView } from '../../../scheduler/view.ts';
import type { Admission } from '../../../tasks/admission/admission.ts';
import type { FileOperations } from '../../../tasks/controller/files.ts';
import type { ServiceOperations } from '../../controller/operations.ts';
import type { Services } from '../../controller/services.ts';
import type { Secrets } from '../../secrets/controller.ts';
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
  readonly volumes: Pick<Volumes, 'all' | 'find' | 'findUsed' | 'markSuperseded'>;
  readonly admission: Admission;
  readonly files: Pick<FileOperations, 'storeBlob'>;
  readonly queue: { readonly dispatcher: DispatcherView };
}
