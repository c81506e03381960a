/** Makes keys from paths and URLs, by the rule of the snippet in docs/recipes.md. */

const HAS_ORIGIN = /^https?:\/\//i;

export const looksLikePath = (text: string): boolean => text.startsWith('/') || HAS_ORIGIN.test(text);

/** Returns the key that a page at this address counts under. Undefined for a URL that no browser could open. */
export function keyOfPath(prefix: string, address: string): string | undefined {
  const pathname = pathnameOf(address);
  if (pathname === undefined) return undefined;
  const path = pathname.includes('%') ? pathname.replaceAll(/(?:%[\da-f]{2})+/gi, decoded) : pathname;
  return prefix.replace(/\/$/, '') + (path.replace(/\/(?:index\.html)?$/, '') || '/index.html');
}

/** Returns `location.pathname` of the page. */
function pathnameOf(address: string): string | undefined {
  // Most paths need no parser, which takes a second for a million.
  if (/^\/[\w/-]*$/.test(address)) return address;
  const url = HAS_ORIGIN.test(address) ? address : `http://host/${address.replace(/^\//, '')}`;
  return URL.canParse(url) ? new URL(url).pathname : undefined;
}

/** Bytes that are not UTF-8 stay encoded. */
function decoded(encoded: string): string {
  try {
    return decodeURI(encoded);
  } catch {
    return encoded;
  }
}
