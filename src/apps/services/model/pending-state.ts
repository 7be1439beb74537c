/** Decides whether a client that waits for a service has to keep waiting. */
import type { ServiceState } from './service.ts';

/** Whether a service is neither ready nor failing yet. The node of an unreachable one may return. */
export const isPendingState = (state: ServiceState): boolean =>
  state === 'starting' || state === 'updating' || state === 'unreachable';

/** Whether all replicas of a service are ready. */
export const isReadyState = (state: ServiceState): boolean =>
  state === 'running' || state === 'degraded';
