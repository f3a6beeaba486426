// Loads the page that the URL names, draws it, and refreshes it while the tab is visible.
//
// core/   requests, the URL, rights and formats; no markup
// ui/     tables, charts, dialogs and other parts that pages share
// pages/  each page's `load` and `view`, and its actions
// shell/  the frame around the pages, sign-in, Ctrl K and the keyboard
//
// lit/ and diff/ hold unchanged files of the npm packages `lit-html` and `diff`, in the versions
// that tests/compat/page/package.json names.

import { render } from "./lit/lit-html.js";
import { Refused, hasStatus, read } from "./core/api.js";
import { here, href } from "./core/place.js";
import { element, state, userId } from "./core/state.js";
import { askOthers } from "./shell/banners.js";
import { frame, updateTab } from "./shell/frame.js";
import { onKey } from "./shell/keyboard.js";
import { pageAt } from "./shell/routes.js";
import { identify, needsSignIn, signInForm } from "./shell/sign-in.js";
import { closeDialogs } from "./ui/dialog.js";
import { showFormsOf } from "./ui/form.js";
import { empty } from "./ui/text.js";

const REFRESH_MS = 2000;

const root = document.body.appendChild(document.createElement("div"));

/**
 * The page on the screen. It stays there until the next one has loaded.
 * @type {{page: Page, place: Place, data: unknown} | undefined}
 */
let loaded;
let refusal = "";
/** Numbers the refreshes, so that a late answer can't replace a newer one. */
let newest = 0;
let timer = 0;

/** @param {Place} one @param {Place} other */
const isSamePage = (one, other) => one.part === other.part && one.name === other.name;

function draw() {
  updateTab();
  showFormsOf(needsSignIn() ? undefined : userId());
  if (needsSignIn()) {
    const isNew = !element(".sign-in");
    loaded = undefined;
    refusal = "";
    closeDialogs();
    render(signInForm(), root);
    if (isNew) element("input")?.focus();
  } else if (loaded && state.overview && (!(state.lost || refusal) || isSamePage(loaded.place, here()))) {
    const { page, place, data } = loaded;
    render(
      frame(
        page.view(data, place, state.overview),
        place.part === here().part ? page.badge?.(data, place) : "",
        refusal,
      ),
      root,
    );
  } else {
    const waiting = state.lost ? "This page appears once the member answers again." : "Loading…";
    render(frame(refusal ? "" : empty(waiting), "", refusal), root);
  }
}

/** @param {() => boolean} isCurrent */
async function loadStatus(isCurrent) {
  try {
    const [overview, user] = await Promise.all([read("/v1/overview"), identify()]);
    if (isCurrent()) Object.assign(state, { overview, user, answeredAt: Date.now(), lost: false });
  } catch (error) {
    if (isCurrent()) state.lost = !(error instanceof Refused);
    throw error;
  }
}

/** @param {boolean} byUser */
async function refresh(byUser) {
  clearTimeout(timer);
  const [number, place, before] = [++newest, here(), loaded?.place];
  const isCurrent = () => number === newest;
  try {
    // The status can be slow while another member hangs, so a click skips it if it is recent.
    if (!byUser || !state.user || state.lost || Date.now() - state.answeredAt > 2 * REFRESH_MS)
      await loadStatus(isCurrent);
    const page = state.overview && !needsSignIn() ? pageAt(place, state.overview) : undefined;
    const data = await page?.load(place);
    if (!isCurrent()) return;
    [loaded, refusal] = [page && { page, place, data }, ""];
    if (byUser || !before || href(before) !== href(place)) state.visit++;
  } catch (error) {
    if (!isCurrent()) return;
    if (hasStatus(error, 401, 403, 404)) loaded = undefined;
    refusal = state.lost
      ? ""
      : error instanceof Refused
        ? error.message
        : "The member didn't answer. The page keeps trying.";
    if (state.lost) void askOthers();
  }
  if (!document.hidden) timer = setTimeout(refresh, REFRESH_MS, false);
  draw();
  dispatchEvent(new Event("refreshed"));
  if (before && byUser) arrive(before, place);
}

/**
 * Moves the scroll position and the focus after a link, as loading a document would.
 * @param {Place} from @param {Place} to
 */
function arrive(from, to) {
  // The list of keys stays in place while the user opens one key after another.
  if (from.part === "keys" && to.part === "keys" && to.name && from.name !== to.name)
    element(".key")?.scrollIntoView({ block: "nearest" });
  else if (!isSamePage(from, to) || ["offset", "after"].some((param) => from.params[param] !== to.params[param]))
    scrollTo(0, 0);
  if (element("dialog[open]")) return;
  if (document.activeElement === document.body || (from.part !== to.part && element(".side nav :focus")))
    element("main")?.focus({ preventScroll: true });
}

addEventListener("hashchange", () => {
  state.notice = undefined;
  closeDialogs();
  draw();
  void refresh(true);
});
addEventListener("reload", () => refresh(true));
addEventListener("redraw", draw);
addEventListener("keydown", onKey);
document.addEventListener("visibilitychange", () => document.hidden || refresh(false));
void refresh(false);
