/** Templates that prefill the deploy form for popular services. */
import type { TaskSpec } from '../../src/tasks/model/spec.ts';

/** The initial values of the deploy form. */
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
  publish: '',
};

/** A template for the deploy form. */
export interface ServiceTemplate {
  readonly title: string;
  /** Setup notes, shown in the form. */
  readonly setupNotes: string;
  /** URL of the upstream documentation that the template follows, if any. */
  readonly source?: string;
  readonly form: Partial<typeof emptyService>;
  /** Spec fields that the form does not expose. */
  readonly extraSpec?: Pick<TaskSpec, 'grace_ms' | 'isolation'>;
}

/** The built-in templates. Keep each one in line with its `source`. */
export const serviceTemplates: readonly ServiceTemplate[] = [
  {
    title: 'Static site',
    setupNotes:
      'Upload the files first: muster run --volume site:/site --input public -- sh -c "cp -r public/. /site"',
    form: {
      name: 'site',
      command: 'exec python3 -m http.server $PORT --bind $HOST --directory /site',
      port: 'http',
      volume: '/site',
    },
  },
  {
    title: 'Jellyfin',
    setupNotes:
      'Media server. On the node that has your media, run: muster shares create /srv/media. Then run: muster services update jellyfin --mount /srv/media',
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
    setupNotes:
      'Runs language models. To download a model: muster attach TASK -- ollama pull llama3.2. To use a GPU: muster services update ollama --gpus 1',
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
    setupNotes:
      'Requires a node with Docker. Add devices by IP address, because network discovery does not work inside a container.',
    source: 'https://www.home-assistant.io/installation/linux',
    form: {
      name: 'home',
      image: 'ghcr.io/home-assistant/home-assistant:stable',
      port: '8123',
      memory: '2g',
      volume: '/config',
    },
    extraSpec: { isolation: 'container', grace_ms: 60_000 },
  },
  {
    title: 'PostgreSQL',
    setupNotes:
      'Create the secret POSTGRES_PASSWORD first. To connect, run: muster forward db 5432',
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
    extraSpec: { grace_ms: 60_000 },
  },
];
