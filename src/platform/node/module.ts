/** The interface between the daemon and the node side of a feature. See src/daemon/README.md. */
import type { Lifecycle } from '../../lib/lifecycle.ts';
import type { LinkHandlers } from '../link/api.ts';

/** The node side of a feature. The daemon calls each hook on all modules, in list order. */
export interface NodeModule extends Lifecycle {
  /** Handlers for messages from the controller. */
  readonly linkHandlers?: LinkHandlers<void>;
  /** Called when the controller has accepted the node's registration. */
  onConnected?(): void;
  /** Called when the control link has closed. */
  onDisconnected?(): void;
  /** Called before each heartbeat is sent. Must not block. */
  onHeartbeat?(): void;
  /** Called when the node's certificate, its trusted CAs or the list of removed nodes has changed. */
  onCredentialsChanged?(isNewCertificate: boolean): void;
  /**
   * Called when the node stops for good, to end the workloads that would otherwise keep running
   * after `stop`. Unlike the other hooks, this is called in reverse list order, and without waiting
   * between modules.
   */
  endWorkloads?(): Promise<void> | void;
}
