/** What volumes need from the backups feature, which is above them and implements this interface. */

import { type AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { type Step } from '../../../platform/store/controller/collection.ts';
import type { BackupSummary } from '../api.ts';
import { type Activation } from '../controller.ts';
import { type Tracker, type Warnings } from './operations.ts';

export interface BackupHooks {
  summaries(caller: AuthenticatedCaller): readonly BackupSummary[];
  /** For each saved repository, the name of its application and its node. A server has no node. */
  repositories(): readonly { readonly name: string; readonly nodeId: string | undefined }[];
  canUndoRestore(name: string): boolean;
  /** Fetches the parts that a committed restore writes in place. Can be repeated. */
  fetchInPlace(activation: Activation, tracker: Tracker): Promise<Warnings>;
  /** @param asides The volumes that the restore has set aside. */
  stepsToEndRestore(activation: Activation, asides: readonly string[]): readonly Step[];
}
