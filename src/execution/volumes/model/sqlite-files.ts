/**
 * The files of a SQLite database. SQLite applies the log beside a database without checking that they
 * belong together, so they must be copied and replaced as one. It rebuilds the `-shm` file by itself.
 */

export const logsOf = (database: string): readonly string[] => [
  `${database}-wal`,
  `${database}-journal`,
];

/** The database of which the path would be a log, or else the path itself. */
export const databaseOf = (path: string): string => path.replace(/(?<=[^/])-(wal|journal)$/, '');

/** Whether one of the paths is a log of another. The earlier state of its database may have had none. */
export const isLogAmong = (paths: readonly string[], path: string): boolean =>
  databaseOf(path) !== path && paths.includes(databaseOf(path));

export const headerBytes = 20;

/** Whether a file that begins with these bytes keeps its newest changes in a `-wal` file. */
export const isWalHeader = (header: Buffer): boolean =>
  header.toString('latin1', 0, 16) === 'SQLite format 3\0' && header[18] === 2;
