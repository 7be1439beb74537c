/**
 * The files that describe the project networks of a node. The driver writes them. The gateway, the
 * socket server and the next driver read them.
 */
import { createHash } from 'node:crypto';
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { isAlive, type ProcessIdentity } from '../../../lib/system/process-table.ts';
import type { Egress } from '../model.ts';
import type { LocalMember, NodeRoutes } from './model/topology.ts';

/** The prefix of all these files in the directory of port mappings. */
export const projectFilePrefix = 'project-';

/** The network namespace that routes between the members of a project on this node. */
export interface RouterRecord {
  readonly id: string;
  readonly project: string;
  /** The process that keeps the namespace alive. */
  readonly holder: ProcessIdentity;
  /** A router with any other range than the current one is replaced. */
  readonly egress?: Egress;
}

/** An attempt in a project. One with `share` has the namespace and address of the attempt in `sharedId`. */
export interface MemberRecord extends Omit<RouterRecord, 'project' | 'egress'>, LocalMember {
  readonly key: { readonly taskId: string; readonly attempt: number };
  readonly directory: string;
  /** The Docker container whose init process is the holder. */
  readonly container?: string;
  readonly sharedId?: string;
  /** The IPv4 addresses of the servers that resolve names outside the project. */
  readonly nameservers: readonly string[];
}

export function routerId(project: string): string {
  return `router-${createHash('sha256').update(project).digest('hex').slice(0, 32)}`;
}

export class ProjectRecords {
  readonly home: string;
  readonly #directory: string;

  /** @param home The data directory. */
  constructor(home: string) {
    this.home = home;
    this.#directory = join(home, 'ports');
  }

  /** The socket of a router's helper. The path is no longer than that of `muster.sock`. */
  helperSocketPath(holderPid: number): string {
    return join(this.home, 'run', String(holderPid));
  }

  pathOf(id: string): string {
    return join(this.#directory, projectFilePrefix + id);
  }

  routers(): readonly RouterRecord[] {
    return this.#ids('router-').flatMap((id) => this.router(id) ?? []);
  }

  members(): readonly MemberRecord[] {
    return this.#ids('member-').flatMap((id) => this.member(id) ?? []);
  }

  router(id: string): RouterRecord | undefined {
    // Only `write` creates these files, in a directory that belongs to the driver's user.
    return id.startsWith('router-') ? (this.#read(id) as RouterRecord | undefined) : undefined;
  }

  member(id: string): MemberRecord | undefined {
    // See `router`.
    return id.startsWith('member-') ? (this.#read(id) as MemberRecord | undefined) : undefined;
  }

  /** The latest routing table. It is stored so that a driver without a daemon does not lose it. */
  routes(): NodeRoutes {
    // See `router`.
    return (this.#read('routes') as NodeRoutes | undefined) ?? { nodeId: '', routes: [] };
  }

  write(id: string, record: RouterRecord | MemberRecord | NodeRoutes): void {
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    const staging = this.pathOf('staging');
    writeFileSync(staging, JSON.stringify(record), { mode: 0o600 });
    if (id !== 'routes') chmodSync(staging, 0o644);
    renameSync(staging, this.pathOf(id));
  }

  remove(id: string): void {
    const router = this.router(id);
    if (router) rmSync(this.helperSocketPath(router.holder.pid), { force: true });
    rmSync(this.pathOf(id), { force: true });
  }

  #ids(kind: string): readonly string[] {
    try {
      return readdirSync(this.#directory)
        .filter((name) => name.startsWith(projectFilePrefix + kind))
        .map((name) => name.slice(projectFilePrefix.length));
    } catch {
      // The directory has not been created yet.
      return [];
    }
  }

  #read(id: string): unknown {
    try {
      return JSON.parse(readFileSync(this.pathOf(id), 'utf8'));
    } catch {
      // The file has been removed, or a power failure has left it empty.
      return undefined;
    }
  }
}

/** Whether the namespace of a record still exists. */
export function isHeld({ holder }: RouterRecord, bootId: string): boolean {
  return isAlive(holder, bootId);
}
