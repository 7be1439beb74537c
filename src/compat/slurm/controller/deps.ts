/** The dependencies of the handlers of Slurm's endpoints. */
import type { Authoriser } from '../../../access/controller.ts';
import type { NodeDirectory } from '../../../nodes/controller/directory.ts';
import type { ControllerContext } from '../../../platform/controller/module.ts';
import type { Admission } from '../../../tasks/admission/admission.ts';
import type { JobArrays } from '../../../tasks/arrays/controller/arrays.ts';
import type { ArrayOperations } from '../../../tasks/arrays/controller/operations.ts';
import type { Queue } from '../../../tasks/controller/queue.ts';
import type { TaskOperations } from '../../../tasks/controller/tasks.ts';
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
