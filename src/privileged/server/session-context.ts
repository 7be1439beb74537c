/** What the handlers of one connection from the daemon have in common. */
import type { RpcChannel } from '../../lib/rpc/channel.ts';
import type { Handlers, InputOf } from '../../lib/rpc/operations.ts';
import type { DaemonOperations, PrivilegedOperations } from '../protocol.ts';
import type { OfferedSockets } from '../socket-handover.ts';
import type { LocalWorkloads, WorkloadSettings } from '../workloads.ts';
import type { Admission } from './admission.ts';

export interface SessionContext extends WorkloadSettings {
  readonly workloads: LocalWorkloads;
  readonly admission: Admission;
  readonly sockets: OfferedSockets;
  readonly daemon: RpcChannel<DaemonOperations>;
  /** Calls the daemon without waiting for the result. Does nothing if the daemon is gone. */
  notify<Name extends keyof DaemonOperations>(
    name: Name,
    input: InputOf<DaemonOperations[Name]>,
  ): void;
}

/** The handlers of the operations whose names start with `Prefix.`. */
export type HandlerGroup<Prefix extends string> = Pick<
  Handlers<PrivilegedOperations>,
  Extract<keyof PrivilegedOperations, `${Prefix}.${string}`>
>;
