/** Opens and closes a controller: constructs its modules, starts them and stops them. */

import { auditMiddleware } from '../../cluster/accounts/controller/audit.ts';
import { readCluster } from '../../cluster/membership/enrolment/controller/create-cluster.ts';
import type { OpenAuthority } from '../../cluster/membership/pki/controller-module.ts';
import { stableNameOf } from '../../domain/cluster/stable-name.ts';
import type { ClusterRecord } from '../../domain/nodes/node-record.ts';
import { MusterError } from '../../lib/errors.ts';
import { startInOrder, stopInReverse } from '../../lib/lifecycle.ts';
import type {
  ControllerContext,
  ControllerEndpoints,
  ControllerModule,
} from '../../platform/controller.ts';
import { EndpointHandlers } from '../../platform/http/api/handlers.ts';
import type { Store } from '../../platform/store/ports.ts';
import {
  type ControllerAdapters,
  type ControllerModules,
  createControllerModules,
} from './modules.ts';

/** What a controller needs from its machine. The caller owns these resources and releases them. */
export interface ControllerDeps
  extends Omit<
      ControllerContext,
      'store' | 'cluster' | 'consoleOrigin' | 'stableName' | 'controllerIds'
    >,
    ControllerAdapters {
  /** The `console.url` setting. */
  readonly consoleUrl: string | null;
  /**
   * Opens the cluster's certificate authority. Returns null if the CA key is not on this machine.
   */
  openAuthority(cluster: ClusterRecord): Promise<OpenAuthority | null>;
  /**
   * Makes the local node trust the cluster's current CAs and use a certificate from the signing CA.
   * Also called while the controller is starting. Never rejects.
   */
  followCa(controller: Controller): Promise<void>;
}

/** A running controller. It owns the cluster state and makes all scheduling decisions. */
export interface Controller {
  readonly modules: ControllerModules;
  readonly endpoints: ControllerEndpoints;
  /** Stops all modules. Idempotent. To run a controller again, call `openController` again. */
  close(): Promise<void>;
}

/**
 * Starts a controller for the cluster in the store, which must be open. All state is loaded from
 * the store, so this may be called again in the same process after `close`.
 * @throws INVALID_CONFIG if the cluster record or the CA key is missing.
 */
export async function openController(store: Store, deps: ControllerDeps): Promise<Controller> {
  const cluster = await readCluster(store);
  const authority = cluster && (await deps.openAuthority(cluster));
  if (!cluster || !authority) {
    throw new MusterError('INVALID_CONFIG', 'the cluster state of this controller is missing', {
      details: cluster ? 'the CA key is missing' : 'the store contains no cluster',
      suggestion: 'restore a backup: muster admin restore DIRECTORY',
    });
  }
  const consoleOrigin = () => deps.consoleUrl ?? `https://${deps.address().https}`;
  const stableName = () => stableNameOf(cluster.name, deps.leadership.knownSet());
  const controllerIds = () => deps.leadership.knownSet().controllers.map((one) => one.node_id);
  const context = { ...deps, store, cluster, consoleOrigin, stableName, controllerIds };
  const modules = createControllerModules(context, authority, () => deps.followCa(controller));
  const list: readonly ControllerModule[] = Object.values(modules);
  const endpoints = new EndpointHandlers(auditMiddleware(modules.accounts.audit));
  for (const module of list) module.addEndpoints?.(endpoints);
  const controller: Controller = { modules, endpoints, close: () => stopInReverse(list) };
  try {
    await startInOrder(list);
    return controller;
  } catch (error) {
    await controller.close();
    throw error;
  }
}
