/** The admission step for a task that resumes from the checkpoint of another task. */
import { type Authoriser, disclosure } from '../../../cluster/access/controller.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { DispatcherView } from '../../scheduler/view.ts';
import type { CheckStep } from '../admission/admission.ts';
import type { Checkpoints } from './controller.ts';

interface ResumeDeps {
  readonly access: Authoriser;
  readonly checkpoints: Pick<Checkpoints, 'find'>;
  readonly tasks: Pick<DispatcherView, 'task'>;
}

/** The source task must have ended with a checkpoint that the caller and the work's owner may read. */
export function checkResume({ access, checkpoints, tasks }: ResumeDeps): CheckStep {
  return ({ checkpoint }, { caller, work }) => {
    const sourceId = checkpoint?.resume_from;
    if (sourceId === undefined) return;
    const source = checkpoints.find(sourceId);
    if (source === undefined) {
      throw new MusterError('NOT_FOUND', `task ${sourceId} has no checkpoint to resume from`, {
        suggestion: 'give the full id of a task that saved a checkpoint, or remove --resume',
      });
    }
    access.require(caller, 'checkpoint.resume', source);
    const use = { ...source, work, isGranted: false, isAlreadyUsed: false };
    if (work && !access.may(caller, 'workload.receive', use))
      throw disclosure(work, 'the task', 'remove the checkpoint to resume from');
    if (tasks.task(sourceId) === undefined) return;
    throw new MusterError(
      'CONFLICT',
      `task ${sourceId} has not ended, so its checkpoint may still change`,
      { suggestion: `wait for it, or stop it: muster tasks cancel ${sourceId}` },
    );
  };
}
