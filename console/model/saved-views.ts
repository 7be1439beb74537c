/** Validation and updates of the saved views that are stored in the browser. */

/** A named set of list settings. */
export interface SavedView {
  readonly name: string;
  /** Query string with the filter, sort order and columns, without the leading `?`. */
  readonly query: string;
}

const viewsMax = 20;
const nameLengthMax = 40;
const queryLengthMax = 2000;

/** Parses stored views and drops invalid entries. */
export function parseViews(text: string | null): readonly SavedView[] {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text ?? '[]');
  } catch {
    return [];
  }
  return Array.isArray(parsed) ? parsed.filter(isSavedView).slice(0, viewsMax) : [];
}

/** Adds a view, replacing any with the same name. Beyond 20 views, the oldest is evicted. */
export function withView(views: readonly SavedView[], view: SavedView): readonly SavedView[] {
  const name = view.name.trim().slice(0, nameLengthMax);
  if (name === '' || view.query.length > queryLengthMax) return views;
  const others = views.filter((other) => other.name !== name);
  return [...others, { name, query: view.query }].slice(-viewsMax);
}

function isSavedView(value: unknown): value is SavedView {
  if (typeof value !== 'object' || value === null) return false;
  const { name, query }: { name?: unknown; query?: unknown } = value;
  return (
    typeof name === 'string' &&
    name.length <= nameLengthMax &&
    typeof query === 'string' &&
    query.length <= queryLengthMax
  );
}
