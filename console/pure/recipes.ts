import type { TaskSpec } from '../../src/tasks/model/spec.ts';

/** The fields of the form for a service, as typed. */
export const emptyService = {
  name: '',
  image: '',
  command: '',
  port: 'http',
  health: '',
  replicas: '1',
  memory: '',
  node: '',
  secrets: '',
  volume: '',
  expose: '',
};

/** What fills in the form for a service that many people want. */
export interface Recipe {
  readonly title: string;
  /** What to know before and after. */
  readonly about: string;
  /** The documentation that it follows; absent: it needs none. */
  readonly source?: string;
  readonly form: Partial<typeof emptyService>;
  /** What the form has no field for. */
  readonly more?: Pick<TaskSpec, 'grace_ms' | 'isolation'>;
}

/** Plain data: one that is not as its source says is repaired here. */
export const recipes: readonly Recipe[] = [
  {
    title: 'A static site',
    about:
      'Bring its files first: muster run --volume site:/site --input public -- sh -c "cp -r public/. /site"',
    form: {
      name: 'site',
      command: 'exec python3 -m http.server $PORT --bind $HOST --directory /site',
      port: 'http',
      volume: '/site',
    },
  },
  {
    title: 'Jellyfin',
    about:
      'Films and music: where they are, type muster shares create /srv/media; then: muster services update jellyfin --mount /srv/media',
    source: 'https://jellyfin.org/docs/general/installation/container',
    form: {
      name: 'jellyfin',
      image: 'jellyfin/jellyfin',
      port: '8096',
      health: '/health',
      memory: '2g',
      volume: '/config',
    },
  },
  {
    title: 'Ollama',
    about:
      'Language models. Fetch one: muster attach TASK -- ollama pull llama3.2. With a GPU: muster services update ollama --gpus 1',
    source: 'https://docs.ollama.com/docker',
    form: {
      name: 'ollama',
      image: 'ollama/ollama',
      port: '11434',
      memory: '8g',
      volume: '/root/.ollama',
    },
  },
  {
    title: 'Home Assistant',
    about:
      'It needs a node with Docker, and finds devices by their address only: a container hears no announcements of the network.',
    source: 'https://www.home-assistant.io/installation/linux',
    form: {
      name: 'home',
      image: 'ghcr.io/home-assistant/home-assistant:stable',
      port: '8123',
      memory: '2g',
      volume: '/config',
    },
    more: { isolation: 'container', grace_ms: 60_000 },
  },
  {
    title: 'PostgreSQL',
    about: 'Set the secret POSTGRES_PASSWORD first. Then: muster forward db 5432',
    source: 'https://hub.docker.com/_/postgres',
    form: {
      name: 'db',
      image: 'postgres:17',
      port: '',
      expose: '5432',
      memory: '1g',
      secrets: 'POSTGRES_PASSWORD',
      volume: '/var/lib/postgresql/data',
    },
    more: { grace_ms: 60_000 },
  },
];
