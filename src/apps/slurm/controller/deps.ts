/** The dependencies of the handlers of Slurm's endpoints. */
import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import type { Admission } from '../../../core/tasks/admission/admission.ts';
import type { JobArrays } from '../../../core/tasks/arrays/controller/arrays.ts';
import type { ArrayOperations } from '../../../core/tasks/arrays/controller/operations.ts';
import type { Queue } from '../../../core/tasks/controller/queue.ts';
import type { TaskOperations } from '../../../core/tasks/controller/tasks.ts';
import type { ControllerContext } from '../../../platform/controller.ts';
import type { JobNumbers } from './numbers.ts';

export interface SlurmDeps {
  readonly context: ControllerContext;
  readonly numbers: JobNumbers;
  readonly access: Authoriser;
  readonly admission: Admission;
  readonly nodeDirectory: NodeDirectory;
  readonly queue: Queue;
  readonly tasks: TaskOperations;
  readonly arrays: JobArrays;
  readonly arrayOperations: () => ArrayOperations;
}
