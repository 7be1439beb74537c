/** The plan of a Compose deployment: its services, problems, missing permissions and notes. */

import { useEffect, useRef } from 'preact/hooks';
import { unnamedDirectory } from '../../../src/apps/compose/model/loader/paths.ts';
import { describeGatewaySettings } from '../../../src/apps/gateway/model/access-text.ts';
import type { ProjectPlanView } from '../../../src/client/client.ts';
import { pastedFiles } from '../../api/projects.ts';
import { editors } from '../../components/code-editor.tsx';
import { CopyText } from '../../components/copy.tsx';
import { Message } from '../../components/message.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { type Level, Verdict } from '../../components/state.tsx';
import { escapeInvisible, plural, sanitise } from '../../model/format.ts';
import { Diff } from '../services/changes.tsx';

function verdictOf({ verdict, problems, node }: ProjectPlanView): readonly [Level, string] {
  if (verdict === 'invalid') return ['danger', `${plural(problems.length, 'problem')} to fix`];
  if (verdict === 'needs_permissions') return ['warning', 'Permissions are missing'];
  return [
    'ok',
    `No problems found${node === null ? '' : ` for a deployment on ${sanitise(node)}`}`,
  ];
}

/** @param isCurrent False if the form has changed since the plan was made. */
export function Plan({
  plan,
  isCurrent,
}: {
  readonly plan: ProjectPlanView;
  readonly isCurrent: boolean;
}) {
  const section = useRef<HTMLElement>(null);
  useEffect(() => section.current?.scrollIntoView({ block: 'start' }), [plan]);
  const [level, verdict] = isCurrent
    ? verdictOf(plan)
    : (['off', 'out of date, because the form has changed'] as const);
  const isValid = plan.verdict !== 'invalid';
  return (
    <section ref={section} class="plan" aria-label="Plan">
      <h3 aria-live="polite">
        Plan: <Verdict level={level}>{verdict}</Verdict>
      </h3>
      <Diagnostics label="Problems" edge="danger-edge" list={plan.problems} />
      <Permissions list={plan.permissions} />
      {/* The services of an invalid file may be incomplete. */}
      {isValid ? <Changes services={plan.services} /> : null}
      {plan.notes.length === 0 ? null : <h3>Differences from Docker Compose</h3>}
      <Diagnostics label="Notes" edge="" list={plan.notes} />
    </section>
  );
}

function Changes({ services }: Pick<ProjectPlanView, 'services'>) {
  const routed = services.filter(({ url }) => url !== null);
  const volumes = new Set(services.flatMap((it) => (it.action === 'remove' ? [] : it.volumes)));
  return (
    <>
      <PlainTable
        label="Planned services"
        rows={services}
        keyOf={({ name }) => name}
        columns={[
          { title: 'Service', cell: ({ key }) => sanitise(key) },
          {
            title: 'Action',
            cell: ({ action }) => (action === 'remove' ? <b class="danger">remove</b> : action),
          },
          { title: 'Replicas', cell: ({ replicas }) => replicas ?? 'each node' },
          {
            title: 'Image',
            isLong: true,
            cell: (it) => (it.is_built ? '(built)' : sanitise(it.image?.replace(/@.*/, '') ?? '–')),
          },
          {
            title: 'Host ports',
            isLong: true,
            cell: ({ ports }) => sanitise(ports.join(' ') || '–'),
          },
        ]}
      />
      {services.some(
        ({ action, image }) => image && (action === 'create' || action === 'update'),
      ) && (
        <p class="muted">
          The plan does not check that new images exist. The deployment fetches them before it stops
          any service.
        </p>
      )}
      {services.map(({ key, action, changes }) =>
        action === 'update' && changes.length > 0 ? (
          <div key={key}>
            <h3>Changes to {sanitise(key)}</h3>
            <Diff changes={changes} />
          </div>
        ) : null,
      )}
      {routed.length === 0 ? null : <h3>URLs</h3>}
      <ul class="plain">
        {routed.map((service) => (
          <li key={service.name}>
            {service.url}{' '}
            <span class="muted">({escapeInvisible(describeGatewaySettings(service))})</span>
          </li>
        ))}
      </ul>
      {volumes.size === 0 ? null : <h3>Volumes</h3>}
      {escapeInvisible([...volumes].join(', '))}
    </>
  );
}

function Permissions({ list }: { readonly list: ProjectPlanView['permissions'] }) {
  if (list.length === 0) return null;
  return (
    <ul class="plain" aria-label="Missing permissions">
      {list.map(({ reason, node, command, is_flag: isFlag }) => (
        <li key={`${node} ${command}`} class="notice warning-edge">
          <Message text={reason} />.{' '}
          {isFlag ? (
            'Allow each item above.'
          ) : (
            <>
              {node === null ? 'Run:' : `On ${sanitise(node)}, run:`}
              <CopyText text={escapeInvisible(command)} />
            </>
          )}
        </li>
      ))}
    </ul>
  );
}

function Diagnostics({
  label,
  edge,
  list,
}: {
  readonly label: string;
  readonly edge: string;
  readonly list: ProjectPlanView['problems'];
}) {
  if (list.length === 0) return null;
  const pasted = [pastedFiles.variables, ...editors.keys()];
  return (
    <ul class="plain" aria-label={label}>
      {list.map(({ file, line, key, message }) => {
        const place = sanitise(`${file}, line ${line}`);
        return (
          <li key={`${place} ${key} ${message}`} class={`notice ${edge}`}>
            {pasted.includes(file) ? (
              <button type="button" class="link" onClick={() => selectLine(file, line)}>
                {place}
              </button>
            ) : (
              place
            )}{' '}
            <code class="muted">{sanitise(key)}</code>
            <div>
              <Message text={message.replaceAll(` ${unnamedDirectory}/`, ' ./')} />
              {/^the file .* does not exist/.test(message) && '. Add it under “Other files”.'}
            </div>
          </li>
        );
      })}
    </ul>
  );
}

/** Selects a line, counted from 1, in the editor or text area of a file. */
function selectLine(file: string, line: number): void {
  const editor = editors.get(file);
  if (editor) return editor.selectLine(line);
  const area = document.querySelector<HTMLTextAreaElement>(`textarea[name="${file}"]`);
  if (area === null) return;
  const lines = area.value.split('\n');
  const start = lines.slice(0, line - 1).reduce((sum, text) => sum + text.length + 1, 0);
  area.focus();
  area.setSelectionRange(start, start + (lines[line - 1]?.length ?? 0));
  area.scrollIntoView({ block: 'center' });
  // The lines do not wrap, so they all have the same height.
  area.scrollTo(0, (area.scrollHeight * (line - 1)) / lines.length - area.clientHeight / 2);
}
