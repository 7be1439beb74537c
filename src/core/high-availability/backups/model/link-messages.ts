/** Control link messages for the backups that workers keep. */
import { Count, Type } from '../../../../lib/schema.ts';
import { defineMessages, text } from '../../../../platform/link/model/define-messages.ts';
import { Archive, ArchiveName } from './archives.ts';

/** The worker that has the newest backup, and the name of that backup. */
export const BackupLocation = Type.Object({ node: text(64), name: ArchiveName });

/** The messages by type. */
export const backupMessages = defineMessages({
  /**
   * Requests a download from `/internal/backups/{name}`. The controller repeats the request until the
   * backup is stored, because a download can outlast the timeout of a request.
   */
  backup_offer: { data: Archive.properties, response: Type.Object({ is_stored: Type.Boolean() }) },
  /** Checks that the node still has a backup. */
  backup_check: {
    data: { name: ArchiveName, size_bytes: Count },
    response: Type.Object({ is_stored: Type.Boolean() }),
  },
  /** Lets `muster promote` name the right node when it runs on another one. */
  backup_location: { data: BackupLocation.properties, isResentOnRegister: true },
});
