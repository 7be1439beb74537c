/** The Projects page, which lists Compose projects. */

import type { ProjectView } from '../../../src/client/client.ts';
import { maySubmit } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { ListBar } from '../../components/list-bar.tsx';
import { State } from '../../components/state.tsx';
import { type Column, Table } from '../../components/table.tsx';
import { shownRows, viewState } from '../../components/view-state.ts';
import { ago, ownerName } from '../../model/format.ts';
import { ServiceLink } from '../services/service-links.tsx';
import { ProjectEditor } from './project-form.tsx';
import { ProjectPage } from './project-page.tsx';

const urlsOf = ({ services }: ProjectView) => services.flatMap(({ service }) => service.url ?? []);

const columns: readonly Column<ProjectView>[] = [
  { key: 'name', title: 'Project', tooltip: 'Project name.', value: ({ name }) => name },
  {
    key: 'state',
    title: 'State',
    tooltip: 'The state that most needs attention among the project’s services.',
    value: ({ state }) => state,
    cell: ({ state }) => <State state={state} />,
  },
  {
    key: 'node',
    title: 'Node',
    tooltip: 'The node that runs the services without replicas or placement rules.',
    value: ({ node }) => node,
  },
  {
    key: 'services',
    title: 'Services',
    isLong: true,
    tooltip: 'The services, by their names in the Compose file.',
    value: ({ services }) => services.map(({ key }) => key).join(', '),
  },
  {
    key: 'url',
    title: 'URL',
    isLong: true,
    tooltip: 'The first URL of the project. Open the project to see the others.',
    value: (project) => urlsOf(project).join(' ') || null,
    cell: (project) => {
      const [first = null, ...others] = urlsOf(project);
      return (
        <span>
          <ServiceLink url={first} />
          {others.length === 0 ? null : <span class="muted"> and {others.length} more</span>}
        </span>
      );
    },
  },
  {
    key: 'deployed',
    title: 'Deployed',
    tooltip: 'Time of the last deployment.',
    value: ({ deployed_at: at }) => at,
    cell: ({ deployed_at: at }) => ago(at, Date.now()),
  },
  {
    key: 'owner',
    title: 'Owner',
    tooltip: 'The user who first deployed the project.',
    isHiddenByDefault: true,
    value: ({ owner }) => ownerName(owner),
  },
];

/** The path segment of the deploy form. It is not a valid project name. */
const deploySegment = '_new';

export function Projects({ name }: { readonly name: string | undefined }) {
  if (name === deploySegment)
    return (
      <main class="stacked detail-page project">
        <div class="title">
          <h1>
            <a href="/projects">Projects</a> <span class="muted">/</span> Deploy Compose file
          </h1>
        </div>
        <ProjectEditor name={null} />
      </main>
    );
  if (name !== undefined) return <ProjectPage key={name} name={name} />;
  return (
    <main>
      <div class="title">
        <h1>Projects</h1>
        {maySubmit() && (
          <a class="button primary" href={`/projects/${deploySegment}`}>
            Deploy Compose file
          </a>
        )}
      </div>
      <ProjectList />
    </main>
  );
}

function ProjectList() {
  const { data, error } = useEndpoint('GET /projects', {});
  const view = viewState('projects', columns);
  if (data.value === null) return <LoadingOrError error={error.value} />;
  if (data.value.items.length === 0) {
    return (
      <Empty title="No projects yet">
        <p>
          A project runs the services, volumes and secrets of a Docker Compose file.{' '}
          <a href={`/projects/${deploySegment}`}>Deploy your first project</a>
        </p>
      </Empty>
    );
  }
  const shown = shownRows(data.value.items, columns, view, { defaultSort: 'name' });
  return (
    <>
      <ListBar
        name="projects"
        example="state:failing services:db"
        columns={columns}
        view={view}
        problem={shown.problem}
        allRows={async () => shown.rows}
      />
      {shown.rows.length === 0 ? (
        <Empty title="No projects match the filter" />
      ) : (
        <Table
          label="Projects"
          rows={shown.rows}
          keyOf={(project) => project.name}
          hrefOf={(project) => `/projects/${project.name}`}
          selected={undefined}
          columns={columns}
          view={view}
        />
      )}
    </>
  );
}
