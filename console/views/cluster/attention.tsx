/** The list of the problems of the cluster or of a node, each with its next step. */

import { useSignal } from '@preact/signals';
import { CircleCheck, CircleX, TriangleAlert } from 'lucide-preact';
import type { NodeView } from '../../../src/client/client.ts';
import { nodeProblems, type Problem } from '../../../src/client/problems.ts';
import { lostSince } from '../../api/api.ts';
import { clusterHealth, problemFilter } from '../../api/problems.ts';
import { Message } from '../../components/message.tsx';
import { plural } from '../../model/format.ts';

const problemsMax = 6;

export function Attention() {
  if (clusterHealth.value === null) return null;
  const { problems, hiddenNodes, mutedAlerts } = clusterHealth.value;
  if (problems.length + hiddenNodes > 0)
    return <ProblemList problems={problems} hiddenNodes={hiddenNodes} />;
  if (lostSince.value !== null) return null;
  if (mutedAlerts > 0) {
    return (
      <p class="notice warning-edge" role="status">
        Nothing new needs attention. Still firing:{' '}
        <a href="/alerts">{plural(mutedAlerts, 'acknowledged or silenced alert')}</a>.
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
  const shown = isExpanded.value ? problems : problems.slice(0, problemsMax);
  return (
    <section
      class={problems.some(({ isSevere }) => isSevere) ? 'card attention severe' : 'card attention'}
      aria-label="Needs attention"
    >
      <h2>Needs attention</h2>
      <ul class="plain">
        {shown.map(({ text, remedy, href, logHref, isSevere }) => (
          <li key={text}>
            {isSevere ? (
              <CircleX class="danger" role="img" aria-label="Error" />
            ) : (
              <TriangleAlert class="warning" role="img" aria-label="Warning" />
            )}
            {logHref && (
              <a class="button" href={logHref}>
                Logs
              </a>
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
