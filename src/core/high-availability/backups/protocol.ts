/** The operations of the backup helper, the subprocess that encrypts and decrypts backups. */
import { operation } from '../../../lib/rpc/operations.ts';
import { Count, Texts, Type, type Wire } from '../../../lib/schema.ts';

const ArchiveJob = Type.Object({
  home: Type.String(),
  storeCopy: Type.String(),
  target: Type.String(),
  recoveryKey: Type.String(),
  createdAt: Type.Number(),
  blobs: Texts,
  filesBytesMax: Count,
});
export type ArchiveJob = Wire<typeof ArchiveJob>;

export interface WrittenArchive {
  readonly sizeBytes: number;
  readonly sha256: string;
  readonly omittedFiles: number;
}

export const backupOperations = {
  createKey: operation(Type.Object({})).returns<string>(),
  write: operation(ArchiveJob).returns<WrittenArchive>(),
  /** Extracts an archive into a new directory and verifies it. Returns its creation time. */
  extract: operation(
    Type.Object({ path: Type.String(), recoveryKey: Type.String(), directory: Type.String() }),
  ).returns<string>(),
};
