/** Translates `--mail-type` to the states that a notification reports. */
import { notifiedStates } from '../../../domain/tasks/spec.ts';

type State = (typeof notifiedStates)[number];

/** The types that select each state. In Slurm, END covers every end, and FAIL every end but a success. */
const typesOf: Readonly<Record<State, readonly string[]>> = {
  running: ['ALL', 'BEGIN'],
  completed: ['ALL', 'END'],
  failed: ['ALL', 'END', 'FAIL'],
  timeout: ['ALL', 'END', 'FAIL', 'TIME_LIMIT'],
  cancelled: ['ALL', 'END', 'FAIL'],
};

/** @param mailType Comma-separated types in any case. Others, such as REQUEUE, select nothing. */
export function statesOfMailType(mailType: string): State[] {
  const types = mailType.toUpperCase().split(',');
  return notifiedStates.filter((state) => typesOf[state].some((type) => types.includes(type)));
}
