/** The interface of the file in which a worker keeps the controller's service state. */
import type { SealedState } from './model/link-messages.ts';

export interface StateFile {
  /** Null if the file is missing or damaged. */
  read(): Promise<SealedState | null>;
  /** Calls must not overlap. */
  write(state: SealedState): Promise<void>;
}
