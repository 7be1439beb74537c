/** The page buttons of a list that the server pages. The URL holds the page number. */
import { useEffect } from 'preact/hooks';
import { query, setQuery } from '../api/location.ts';

export const pageSize = 50;
/** The highest page number that the API accepts. */
const pageNumberMax = 1_000_000;

/** @param name The parameter of the URL, for a list beside another. */
export function currentPage(name = 'page'): number {
  return Math.min(pageNumberMax, Math.max(1, Math.trunc(Number(query.value.get(name))) || 1));
}

/** Renders nothing if the list has only one page. */
export function Pages({
  total,
  name = 'page',
}: {
  /** The number of items on all pages. */
  readonly total: number;
  readonly name?: string;
}) {
  const page = currentPage(name);
  const goToPage = (next: number): void => setQuery({ [name]: next === 1 ? null : String(next) });
  const last = Math.max(1, Math.ceil(total / pageSize));
  useEffect(() => {
    // The page may no longer exist if items were deleted or the URL is an old bookmark. A change
    // of `page` alone is not checked, because `total` may still belong to the previous filter.
    if (page > last) goToPage(last);
  }, [last]);
  if (last === 1) return null;
  return (
    <nav class="pages" aria-label="Pages">
      <button type="button" disabled={page === 1} onClick={() => goToPage(page - 1)}>
        Previous
      </button>
      <span>
        Page {page} of {last}
      </span>
      <button type="button" disabled={page >= last} onClick={() => goToPage(page + 1)}>
        Next
      </button>
    </nav>
  );
}
