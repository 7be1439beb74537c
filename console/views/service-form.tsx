import { signal } from '@preact/signals';
import { checked, request } from '../api/api.ts';
import { closePanel } from '../api/keyboard.ts';
import { navigate } from '../api/location.ts';
import { Form, partOf, TextField } from '../parts/form.tsx';
import { Panel } from '../parts/panel.tsx';
import { emptyService, type Recipe, recipes } from '../pure/recipes.ts';
import { portsOf } from '../pure/service-ports.ts';
import { emptyForm, specOf } from '../pure/task-form.ts';

/** What was typed stays while somebody looks elsewhere, until it is deployed. */
const draft = signal(emptyService);
const typed = (key: keyof typeof emptyService) => partOf(draft, key);

/** What a service need not have: as the API calls it, its label, a hint. */
const options = [
  ['port', 'ports', 'Port', 'a name, or the number that it always has; empty: no public port'],
  ['expose', 'expose', 'Private ports', 'numbers, such as 5432; reachable only by linked services'],
  ['health', 'health', 'Health', 'a path that answers when it is well, like /ready'],
  ['memory', 'memory_bytes', 'Memory', 'like 2g'],
  ['node', 'node', 'Only on node', 'empty: any'],
  ['secrets', 'secrets', 'Secrets', 'names; each is a variable of the same name'],
  ['volume', 'volumes', 'Folder that stays', '/data: a volume with the name of the service'],
] as const;

/** What the recipe that was taken last says to people. */
const taken = signal<Recipe | null>(null);

function take(recipe: Recipe): void {
  taken.value = recipe;
  const { replicas, node } = draft.value;
  draft.value = { ...emptyService, replicas, node, ...recipe.form };
}

async function deploy(): Promise<void> {
  const { name, port, expose, health, replicas, secrets, volume, ...task } = draft.value;
  // Not every image has a shell.
  const wanted = specOf({ ...emptyForm, ...task, isShell: task.image === '' });
  const ports = portsOf(port, expose);
  const spec = {
    ...checked(wanted).spec,
    ...(taken.value?.form.image === task.image && taken.value.more),
    ...(Object.keys(ports).length > 0 && { ports }),
    ...(secrets !== '' && { secrets: secretsOf(secrets) }),
    ...(volume !== '' && { volumes: { [name]: volume } }),
    ...(health !== '' && { health: { http: health } }),
  };
  await request('POST /services', { name, replicas: Number(replicas), spec });
  draft.value = emptyService;
  taken.value = null;
  navigate(`/services/${name}`);
}

/** Starts a service, or changes the one of that name, and opens it. */
export function DeployPanel() {
  return (
    <Panel title="Deploy a service">
      <Form action="Deploy" cancel="Close" onCancel={closePanel} onSend={deploy}>
        <Recipes />
        <TextField
          label="Name"
          name="name"
          value={typed('name')}
          hint="also its address: NAME.local"
        />
        <TextField
          label="Container image"
          name="image"
          value={typed('image')}
          required={false}
          hint="like nginx:1; empty: a program that its node has"
        />
        <TextField
          label="Command"
          name="command"
          value={typed('command')}
          required={draft.value.image === ''}
          hint="through a shell; it listens on $PORT: python3 -m http.server $PORT. Empty: that of the image"
        />
        <div class="grid">
          {options.map(([key, name, label, hint]) => (
            <TextField key={key} value={typed(key)} required={false} {...{ name, label, hint }} />
          ))}
          <TextField
            label="Replicas"
            name="replicas"
            value={typed('replicas')}
            inputMode="decimal"
            pattern="\d+"
          />
        </div>
      </Form>
    </Panel>
  );
}

/** A gallery of what many people want: each fills in the form. */
function Recipes() {
  const recipe = taken.value;
  return (
    <>
      <p class="muted">Begin with one of these, or write your own:</p>
      <div class="buttons">
        {recipes.map((one) => (
          <button type="button" key={one.title} onClick={() => take(one)}>
            {one.title}
          </button>
        ))}
      </div>
      {recipe === null ? null : (
        <p>
          {recipe.about}{' '}
          {recipe.source === undefined ? null : (
            <a href={recipe.source} target="_blank" rel="noreferrer">
              Its documentation
            </a>
          )}
        </p>
      )}
    </>
  );
}

function secretsOf(text: string): Record<string, string> {
  const names = text.split(/[\s,]+/).filter((name) => name !== '');
  return Object.fromEntries(names.map((name) => [name, name]));
}
