/** Follows the problems of the cluster on every page. */

import { signal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { ServiceView } from '../../src/client/client.ts';
import {
  arraysMax,
  countsAsProblem,
  isFiring,
  isMuted,
  type Problem,
  problemsOf,
} from '../../src/client/problems.ts';
import { request } from './api.ts';
import { isAdmin } from './identity.ts';
import { useEndpoint, useLive } from './live.ts';
import { status, useNodePage } from './live-tables.ts';

export const problemFilter = 'problems>0';
/** The largest page of the list of nodes. */
const nodesMax = 100;
const overviewPollMs = 2000;
const otherPagesPollMs = 5000;
const backupsPollMs = 15_000;

interface ClusterHealth {
  readonly problems: readonly Problem[];
  /** The number of nodes whose problems are left out, because they exceed one page. */
  readonly hiddenNodes: number;
  /** The number of firing alerts that are acknowledged or silenced. */
  readonly mutedAlerts: number;
  readonly services: readonly ServiceView[];
}

/** Null until the nodes, the alerts and the services have been loaded. */
export const clusterHealth = signal<ClusterHealth | null>(null);

/** The requests to join the cluster, which only admins may read. */
export function useJoinRequests(pollMs?: number) {
  const mayRead = isAdmin();
  const load = async (abort: AbortSignal) =>
    mayRead ? await request('GET /nodes/requests', {}, { signal: abort }) : [];
  return useLive(`join requests ${mayRead}`, load, pollMs);
}

/** Keeps `clusterHealth` current. Only the top bar calls this hook; other components read the signal. */
export function useClusterHealth(isOnOverview: boolean): void {
  const pollMs = isOnOverview ? overviewPollMs : otherPagesPollMs;
  const { data } = useNodePage({ list: 'hardware', filter: problemFilter, page_size: nodesMax });
  const alerts = useEndpoint('GET /alerts', {}, pollMs).data.value;
  const silences = useEndpoint('GET /alerts/silences', {}, pollMs).data.value ?? [];
  const services = useEndpoint('GET /services', {}, pollMs).data.value?.items;
  const arrays =
    useEndpoint('GET /arrays', { page_size: arraysMax }, pollMs).data.value?.items ?? [];
  const joinRequests = useJoinRequests(pollMs).data.value ?? [];
  const backups = useEndpoint('GET /application-backups', {}, backupsPollMs).data.value ?? [];
  const store = status.value?.store;
  useEffect(() => {
    if (data === null || alerts === null || services === undefined) return;
    const { nodes, rows, totals } = data;
    const gpus = rows.flatMap(({ gpu }) => gpu ?? []);
    const facts = { store, alerts, silences, services, nodes, gpus, arrays, backups, joinRequests };
    clusterHealth.value = {
      problems: problemsOf(facts, Date.now()),
      hiddenNodes: totals.total_items - nodes.length,
      mutedAlerts: alerts.filter(isFiring).filter(countsAsProblem).filter(isMuted).length,
      services,
    };
  });
}
