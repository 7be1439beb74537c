/** The Unix ids of a process. */
import { existsSync, readFileSync } from 'node:fs';

export interface Credentials {
  readonly uid: number;
  readonly gid: number;
  /** The supplementary groups. */
  readonly groups: readonly number[];
}

/** False in an unprivileged container, whose user namespace maps only some ids. */
export function hasAllIds(): boolean {
  const map = '/proc/self/uid_map';
  return !existsSync(map) || readFileSync(map).includes('4294967295');
}

/** The option of setpriv(1) that sets exactly these supplementary groups. */
export function groupsOption(groups: readonly number[] = []): string {
  return groups.length > 0 ? `--groups=${groups.join()}` : '--clear-groups';
}

/** The start of a command line that runs a program with these ids. */
export function setprivTo({ uid, gid, groups }: Credentials): readonly string[] {
  return ['setpriv', `--reuid=${uid}`, `--regid=${gid}`, groupsOption(groups)];
}
