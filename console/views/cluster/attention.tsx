/** The problems of the cluster or of a node, each with its next step. */

import { useSignal } from '@preact/signals';
import { CircleCheck, CircleX, TriangleAlert } from 'lucide-preact';
import type { AlertView, NodeView, ServiceView } from '../../../src/client/client.ts';
import {
  isDiskFull,
  isDown,
  isLinkSlow,
  isMemoryFull,
} from '../../../src/core/nodes/inventory/model/node-columns.ts';
import { remedyOf } from '../../../src/observability/alerts/model/remedies.ts';
import { lostSince } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { type HardwareRow, status, useNodePage } from '../../api/live-tables.ts';
import { Message } from '../../components/message.tsx';
import { linkSpeed, percent, plural, sanitise } from '../../model/format.ts';
import { driftLevel } from '../nodes/hardware-row.ts';
import { serviceHref } from '../services/service-links.tsx';

const problemsMax = 6;
const problemFilter = 'problems>0';
const backupsPollMs = 15_000;

interface Problem {
  readonly text: string;
  readonly remedy?: string | null | undefined;
  readonly href: string;
  /** Something has stopped working, or an alert is firing. */
  readonly isSevere?: boolean;
  /** The alert rule that reports the same condition once it has lasted. */
  readonly rule?: AlertView['rule'];
}

/** @param services Null while they load. */
export function Attention({ services }: { readonly services: readonly ServiceView[] | null }) {
  const { data } = useNodePage({ list: 'hardware', filter: problemFilter, page_size: problemsMax });
  const alerts = useEndpoint('GET /alerts').data.value;
  const requests = useEndpoint('GET /nodes/requests').data.value ?? [];
  const backups = useEndpoint('GET /volume-backups', {}, backupsPollMs).data.value ?? [];
  if (data === null || alerts === null || services === null) return null;
  const failing = services.filter(({ problems }) => problems.length > 0);
  const open = alerts.filter(
    (it) => it.state === 'firing' && it.acknowledged_by === null && !it.is_silenced,
  );
  const hasAlert = (rule: Problem['rule'], nodeId: string | null) =>
    open.some((alert) => alert.rule === rule && alert.node_id === nodeId);
  const problems: readonly Problem[] = [
    ...(status.value?.store.healthy === false ? [storeProblem(status.value.store.message)] : []),
    // The problem of a service has a more precise remedy than its alert.
    ...open
      .filter(({ service }) => !failing.some(({ name }) => name === service))
      .map(alertProblem),
    ...failing.map(serviceProblem),
    ...data.nodes.flatMap((node) =>
      nodeProblems(node, data.rows).filter(({ rule }) => !hasAlert(rule, node.id)),
    ),
    ...backups
      .filter(
        ({ state }) =>
          !['ok', 'pending', 'unreachable'].includes(state) && !hasAlert('volume_backup', null),
      )
      .map(({ name, to, state }) => ({
        text: `Backup of ${name} to ${to}: ${state}`,
        href: '/backups',
      })),
    ...requests
      .filter(({ state }) => state === 'opened' || state === 'revealed')
      .map(({ name }) => ({
        text: `${name} is waiting for approval to join`,
        remedy: 'Compare its verification digits, then approve or deny it.',
        href: '/nodes',
      })),
  ];
  if (problems.length > 0)
    return (
      <ProblemList problems={problems} hiddenNodes={data.totals.total_items - data.nodes.length} />
    );
  if (lostSince.value !== null) return null;
  const known = alerts.filter(({ state }) => state === 'firing').length;
  if (known > 0) {
    return (
      <p class="notice warning-edge" role="status">
        Nothing new needs attention. Still firing:{' '}
        <a href="/alerts">{plural(known, 'acknowledged or silenced alert')}</a>.
      </p>
    );
  }
  return (
    <p class="all-well" role="status">
      <CircleCheck class="ok" aria-hidden="true" /> Nothing needs attention.
    </p>
  );
}

/** Renders nothing unless the node has a problem. Its page shows those of its GPUs elsewhere. */
export function NodeAttention({ node }: { readonly node: NodeView }) {
  const problems = nodeProblems(node, []);
  return problems.length === 0 ? null : <ProblemList problems={problems} hiddenNodes={0} />;
}

function ProblemList({
  problems,
  hiddenNodes,
}: {
  readonly problems: readonly Problem[];
  readonly hiddenNodes: number;
}) {
  const isExpanded = useSignal(false);
  const sorted = problems.toSorted(
    (a, b) => Number(b.isSevere ?? false) - Number(a.isSevere ?? false),
  );
  const shown = isExpanded.value ? sorted : sorted.slice(0, problemsMax);
  return (
    <section
      class={sorted[0]?.isSevere ? 'card attention severe' : 'card attention'}
      aria-label="Needs attention"
    >
      <h2>Needs attention</h2>
      <ul class="plain">
        {shown.map(({ text, remedy, href, isSevere }) => (
          <li key={text}>
            {isSevere ? (
              <CircleX class="danger" role="img" aria-label="Error" />
            ) : (
              <TriangleAlert class="warning" role="img" aria-label="Warning" />
            )}
            {/* Other texts start with a name, whose case must not change. */}
            <a href={href} class={/^(the|an?|no|memory) /.test(text) ? 'sentence' : ''}>
              <Message text={text} />
            </a>
            {remedy && (
              <div class={remedy.startsWith('muster ') ? '' : 'sentence'}>
                <Message text={remedy} />
              </div>
            )}
          </li>
        ))}
      </ul>
      {shown.length < problems.length ? (
        <button
          type="button"
          class="link"
          onClick={() => {
            isExpanded.value = true;
          }}
        >
          Show {plural(problems.length - shown.length, 'more problem')}
        </button>
      ) : (
        hiddenNodes > 0 && (
          <a href={`/hardware?q=${encodeURIComponent(problemFilter)}`}>
            {plural(hiddenNodes, 'more node')} with problems
          </a>
        )
      )}
    </section>
  );
}

function storeProblem(cause: string | null | undefined): Problem {
  return {
    text: 'The database is not writable',
    remedy: cause,
    href: '/controllers',
    isSevere: true,
  };
}

function alertProblem({ text, remedy, rule, node_id: nodeId }: AlertView): Problem {
  const href =
    rule === 'tasks_failed'
      ? '/tasks?q=state:bad'
      : nodeId === null
        ? '/alerts'
        : `/nodes/${nodeId}`;
  return { text, remedy, href, isSevere: true };
}

function serviceProblem(service: ServiceView): Problem {
  const [first] = service.problems;
  const text = `Service ${service.name}: ${first?.message}`;
  return {
    text,
    remedy: first?.remedy,
    href: serviceHref(service),
    isSevere: service.ready === 0 && service.replicas > 0,
  };
}

function nodeProblems(node: NodeView, rows: readonly HardwareRow[]): readonly Problem[] {
  const name = sanitise(node.name);
  const href = `/nodes/${node.id}`;
  const problem = (rule: AlertView['rule'], text: string, isSevere = false) => ({
    rule,
    text,
    remedy: remedyOf(rule, name),
    href,
    isSevere,
  });
  const isUp = !isDown(node);
  const lostGpus = rows.flatMap(({ gpu }) =>
    gpu?.node_id === node.id && gpu.state !== 'ok' ? gpu : [],
  );
  return [
    !isUp &&
      problem('node_offline', `${name} is ${node.state}: ${node.cause}`, node.state === 'offline'),
    isDiskFull(node) &&
      problem('disk_full', `the task disk on ${name} is ${percent(node.disk_usage)} full`),
    isMemoryFull(node) &&
      problem('memory_full', `memory on ${name} is ${percent(node.memory_usage)} full`),
    isUp &&
      driftLevel(node.clock_drift_s) === 'danger' &&
      problem('clock_drift', `the clock on ${name} is off by ${node.clock_drift_s?.toFixed(0)} s`),
    isUp &&
      isLinkSlow(node) && {
        text: `the network link of ${name} runs at ${linkSpeed(node.nic_mbps)} instead of ${linkSpeed(node.nic_max_mbps)}`,
        remedy: 'Check its cable and its switch port.',
        href,
      },
    ...lostGpus.map(({ id, state }) =>
      problem(
        'gpu_lost',
        `GPU ${id} on ${name} ${state === 'lost' ? 'is lost' : 'has no driver'}`,
        true,
      ),
    ),
  ].filter((one) => one !== false);
}
