/** The page of a Compose project: its services, and below them its log, editor, backups or a shell. */

import { useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import type { ProjectView } from '../../../src/client/client.ts';
import type { Backup } from '../../api/backups.ts';
import { mayManage } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { query } from '../../api/location.ts';
import { LoadingOrError } from '../../components/feedback.tsx';
import { lazy } from '../../components/lazy.tsx';
import { Message } from '../../components/message.tsx';
import { PropertyList } from '../../components/panel.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { State, Verdict } from '../../components/state.tsx';
import {
  ago,
  dateAndTime,
  escapeInvisible,
  ownerName,
  percent,
  sanitise,
  size,
} from '../../model/format.ts';
import { History } from '../services/changes.tsx';
import { ServiceAddresses } from '../services/service-links.tsx';
import { ServiceLog } from '../services/service-panel.tsx';
import { ServiceProblems } from '../services/service-problems.tsx';
import { CurrentOperations } from '../volumes/operations.tsx';
import { ProjectActions, RemoveProject } from './project-actions.tsx';
import { ProjectBackups } from './project-backups.tsx';
import { ProjectEditor } from './project-form.tsx';
import { ProjectLog } from './project-log.tsx';

const TerminalPane = lazy(async () => (await import('../terminal.tsx')).TerminalPane);

interface ProjectProps {
  readonly project: ProjectView;
}
type Member = ProjectView['services'][number];

const tabs = [
  ['log', 'Logs'],
  ['edit', 'Compose file'],
  ['backups', 'Backups'],
  ['history', 'History'],
  ['details', 'Details'],
] as const;

const tabHref = (tab: string, service?: string) =>
  `${location.pathname}?${new URLSearchParams({ tab, ...(service && { service }) })}`;

const runningReplica = ({ service }: Member) =>
  service.tasks?.findLast(({ state }) => state === 'running');

export function ProjectPage({ name }: { readonly name: string }) {
  const { data, error, refresh } = useEndpoint('GET /projects/:id', { id: name });
  const project = data.value;
  // The dialog outlives the project, so that it can report a volume that could not be deleted.
  const toRemove = useSignal<ProjectView | null>(null);
  return (
    <main class="stacked detail-page project">
      <div class="title">
        <h1>
          <a href="/projects">Projects</a> <span class="muted">/</span> {sanitise(name)}
        </h1>
        {project && <State state={project.state} />}
        {project && mayManage(project) && (
          <ProjectActions
            project={project}
            onChanged={refresh}
            onRemove={() => (toRemove.value = project)}
          />
        )}
      </div>
      {project ? <Content project={project} /> : <LoadingOrError error={error.value} />}
      {toRemove.value && (
        <RemoveProject project={toRemove.value} onClose={() => (toRemove.value = null)} />
      )}
    </main>
  );
}

function Content({ project }: ProjectProps) {
  const { name, node, services } = project;
  const { data, error, refresh } = useEndpoint('GET /application-backups');
  const backups = data.value?.filter((it) => it.name === name);
  const isShown = (key: string): boolean =>
    mayManage(project) || (key !== 'edit' && key !== 'history');
  const wanted = query.value.get('tab') ?? 'log';
  const tab = isShown(wanted) ? wanted : 'log';
  const member = services.find(({ key }) => key === query.value.get('service'));
  const tabBar = useRef<HTMLElement>(null);
  // Below many services, or on a phone, the tab that a link opens would be off screen.
  useEffect(() => {
    const top = tabBar.current?.getBoundingClientRect().top ?? 0;
    if (query.value.has('tab') && top > innerHeight / 2) tabBar.current?.scrollIntoView();
  }, [tab, member?.key]);
  return (
    <>
      <div class="quick muted">
        <span>
          Deployed {ago(project.deployed_at, Date.now())}
          {node && ` on ${sanitise(node)}`}
        </span>
        {backups && (
          <a href={tabHref('backups')}>
            <BackupSummary backups={backups} />
          </a>
        )}
      </div>
      <CurrentOperations name={name} services={services.map(({ service }) => service)} />
      <Services project={project} />
      <nav ref={tabBar} class="tabs" aria-label="Project details">
        {tabs
          .filter(([key]) => isShown(key))
          .map(([key, label]) => (
            <a key={key} href={tabHref(key)} aria-current={tab === key && !member}>
              {label}
            </a>
          ))}
        {member && (
          <a href={tabHref(tab, member.key)} aria-current>
            {tab === 'shell' ? 'Shell in' : 'Logs of'} {member.key}
          </a>
        )}
      </nav>
      {tab === 'log' &&
        (member ? (
          <ServiceLog key={member.key} service={member.service} />
        ) : (
          <ProjectLog project={project} />
        ))}
      {tab === 'shell' && member && <Shell member={member} />}
      {tab === 'edit' && <ProjectEditor name={name} />}
      {tab === 'backups' &&
        (backups ? (
          <ProjectBackups project={project} backups={backups} onChanged={refresh} />
        ) : (
          <LoadingOrError error={error.value} />
        ))}
      {tab === 'history' && <History kind="projects" name={name} />}
      {tab === 'details' && (
        <PropertyList
          facts={[
            ['Owner', ownerName(project.owner)],
            ['Created', dateAndTime(project.created_at)],
            ['Secrets', project.secrets.join(', ') || '–'],
            ['Access', escapeInvisible(project.access.join(', ')) || '–'],
          ]}
        />
      )}
    </>
  );
}

function BackupSummary({ backups }: { readonly backups: readonly Backup[] }) {
  const broken = backups.find(({ state }) => state !== 'ok' && state !== 'pending');
  if (broken)
    return (
      <Verdict level="danger">
        Backup to {sanitise(broken.to)}: {broken.state}
      </Verdict>
    );
  const last = backups
    .flatMap((it) => it.succeeded_at ?? [])
    .sort()
    .at(-1);
  if (last === undefined) return <Verdict level="warning">Not backed up</Verdict>;
  return <Verdict level="ok">Backed up {ago(last, Date.now())}</Verdict>;
}

function Shell({ member }: { readonly member: Member }) {
  const task = runningReplica(member)?.id;
  if (task === undefined) return <p class="muted">{member.key} is not running.</p>;
  return (
    <section class="log" aria-label="Shell">
      <TerminalPane key={task} title={member.service.name} target={{ task }} onLeave={() => {}} />
    </section>
  );
}

function Services({ project: { services } }: ProjectProps) {
  return (
    <>
      <PlainTable
        label="Services of the project"
        rows={services}
        keyOf={({ service }) => service.name}
        columns={[
          {
            title: 'Service',
            cell: ({ key, service }) => (
              <a href={`/services/${service.name}`}>
                <b>{key}</b>
              </a>
            ),
          },
          {
            title: 'State',
            cell: ({ service: it }) => (
              <State state={it.state} note={`${it.ready}/${it.replicas}`} />
            ),
          },
          {
            title: 'Image',
            isLong: true,
            cell: ({ service }) => sanitise(service.image?.replace(/@.*/, '') ?? '–'),
          },
          {
            title: 'Address',
            isLong: true,
            cell: ({ service }) => <ServiceAddresses service={service} />,
          },
          { title: 'CPU', cell: ({ service }) => percent(service.usage?.cpu_percent) },
          { title: 'Memory', cell: ({ service }) => size(service.usage?.memory_bytes) },
        ]}
        actions={(member) => (
          <>
            <a class="button" href={tabHref('log', member.key)}>
              Logs
            </a>
            {mayManage(member.service) &&
              (runningReplica(member) ? (
                <a class="button" href={tabHref('shell', member.key)}>
                  Shell
                </a>
              ) : (
                <button type="button" disabled>
                  Shell
                </button>
              ))}
          </>
        )}
        empty={<p class="muted">No services.</p>}
      />
      {services.map(({ key, service }) => (
        <ServiceProblems key={key} service={service} label={key} />
      ))}
      {services.map(({ key, service: { reason, failure, problems } }) =>
        problems.length > 0 || (reason === null && failure === null) ? null : (
          <p key={key} class="notice">
            <b>{key}:</b>{' '}
            <Message
              text={
                reason ??
                `version ${failure?.version} failed and was rolled back: ${failure?.reason}`
              }
            />
          </p>
        ),
      )}
    </>
  );
}
