/** The ways in which a file system with users' data fails, and their wording. */

export const diskFailures = ['io_errors', 'read_only', 'disconnected'] as const;
export type DiskFailure = (typeof diskFailures)[number];

/** Each text completes the sentence "The file system …". */
export const diskFailureTexts: Readonly<Record<DiskFailure, string>> = {
  io_errors: 'has I/O errors',
  read_only: 'has become read-only',
  disconnected: 'has lost its disk',
};

export const diskFailureRemedy = (node: string): string =>
  `check the disk, its cable and the kernel log of ${node}; then unmount the file system, check it with fsck, and mount it again`;
