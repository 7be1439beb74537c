/** The interface to the programs and settings of a machine that installations use. */

import type { FileRef } from '../../domain/tasks/spec.ts';
import type { CondaSettings } from './model/conda-settings.ts';

export interface InstallerHost {
  /**
   * Reads the settings again, so that a change needs no restart.
   * @param isForAdmin Otherwise the settings have only the logins that the node shares with every sandbox.
   */
  settings(
    isForAdmin?: boolean,
  ): Promise<CondaSettings & { readonly pythonIndex: string | undefined }>;
  /** Whether a sandbox finds this program on its PATH, or in /usr/local/bin. */
  hasProgram(name: string): Promise<boolean>;
  /**
   * Puts micromamba into the node's cache of inputs, unless it is there.
   * @throws UNSATISFIABLE if it cannot be downloaded, or is not the expected file
   */
  fetchMicromamba(): Promise<Pick<FileRef, 'sha256' | 'size_bytes'>>;
}
