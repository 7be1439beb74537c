/** The dependencies of the handlers of Slurm's endpoints. */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { Grants } from '../../../cluster/accounts/controller/grants.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import type { Admission } from '../../../core/tasks/admission/admission.ts';
import type { JobArrays } from '../../../core/tasks/arrays/controller/arrays.ts';
import type { ArrayOperations } from '../../../core/tasks/arrays/controller/operations.ts';
import type { Queue } from '../../../core/tasks/controller/queue.ts';
import type { TaskReader } from '../../../core/tasks/controller/task-reader.ts';
import type { TaskSubmissions } from '../../../core/tasks/controller/task-submissions.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import type { ControllerContext } from '../../../platform/controller.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { GrantedAccess } from '../../services/grants/controller.ts';
import type { JobGates } from './gates.ts';
import type { JobNumbers } from './numbers.ts';

export interface SlurmDeps {
  readonly context: ControllerContext;
  readonly numbers: JobNumbers;
  readonly gates: JobGates;
  readonly access: Authoriser;
  readonly admission: Admission;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly enrolment: { node(id: string | null): NodeRecord | undefined };
  readonly identities: Identities;
  readonly grants: Grants;
  readonly granted: GrantedAccess;
  readonly notifications: { checkChannels(spec: TaskSpec): void };
  readonly queue: Queue;
  readonly tasks: TaskReader;
  readonly taskSubmissions: Pick<TaskSubmissions, 'submit' | 'idFor'>;
  readonly arrays: JobArrays;
  readonly arrayOperations: () => ArrayOperations;
}
