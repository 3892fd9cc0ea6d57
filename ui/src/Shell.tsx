// The frame of every page: navigation, user and alerts.

import {
  Button,
  EmptyState,
  Masthead,
  MastheadContent,
  MastheadMain,
  MastheadToggle,
  Nav,
  NavGroup,
  NavItem,
  Page,
  PageSidebar,
  PageSidebarBody,
  PageToggleButton,
  SkipToContent,
  Spinner,
} from "@patternfly/react-core";
import { AdjustIcon } from "@patternfly/react-icons";
import { type ReactNode, useEffect, useState } from "react";
import { Link, useLocation } from "react-router";
import { Alarms } from "./Alarms";
import { follow, useLive } from "./api/board";
import { answer, api, type Schema } from "./api/client";
import { erasePlanDrafts, planDrafts } from "./api/planDrafts";
import { useSessionChange } from "./api/session";
import { Dialogs } from "./dialogs/Dialog";
import icon from "./icon.svg";
import { PlanDrafts } from "./parts/PlanDrafts";
import { switchTheme } from "./theme";

/** A section without an engine is for all. */
const SECTIONS: { title: string; engine?: Schema["Engine"]; pages: Record<string, string> }[] = [
  {
    title: "All engines",
    pages: {
      "": "Overview",
      operations: "Operations",
      tests: "Test failovers",
      replication: "Replication",
      reports: "Reports",
      events: "Events",
      health: "Health",
    },
  },
  { title: "Recovery plans", engine: "plans", pages: { plans: "Plans and runs" } },
  {
    title: "Site Recovery",
    engine: "siteRecovery",
    pages: { zones: "Zones", groups: "Protection groups", vms: "Virtual machines" },
  },
  { title: "Testudo", engine: "testudo", pages: { testudo: "Instances and drills" } },
  { title: "Ramen", engine: "ramen", pages: { ramen: "Groups and applications" } },
];

/** Where PatternFly has room for the navigation beside the page. */
const wide = matchMedia("(min-width: 75rem)");

export function Shell({ session, children }: { session: Schema["Standing"]; children: ReactNode }) {
  useEffect(follow, []);
  const { board, engines } = useLive();
  const section = useLocation().pathname.split("/")[1];
  const here = section === "runs" ? "plans" : section;
  const [isOpen, setOpen] = useState(wide.matches);
  useEffect(() => {
    const fit = () => setOpen(wide.matches);
    wide.addEventListener("change", fit);
    return () => wide.removeEventListener("change", fit);
  }, []);
  const user = session.user ?? "";
  const logout = useSessionChange(async () => {
    const ended = await answer(api.DELETE("/session"));
    erasePlanDrafts();
    return ended;
  });
  const logOut = () => {
    const hasDrafts = Object.keys(planDrafts(user)).length > 0;
    if (!hasDrafts || window.confirm("Log out, and discard your unsaved changes to plans?")) logout.mutate();
  };
  const masthead = (
    <Masthead display={{ default: "inline" }}>
      <MastheadMain>
        <MastheadToggle>
          <PageToggleButton
            isHamburgerButton
            aria-label="Navigation"
            isSidebarOpen={isOpen}
            onSidebarToggle={() => setOpen(!isOpen)}
          />
        </MastheadToggle>
        <Link to="/" className="brand">
          <img src={icon} alt="" /> Farshore
        </Link>
      </MastheadMain>
      <MastheadContent className="account">
        <span className="user" title={session.user ?? ""}>
          {session.user}
        </span>
        <Button
          variant="plain"
          aria-label="Switch between light and dark"
          icon={<AdjustIcon />}
          onClick={switchTheme}
        />
        <Button variant="link" onClick={logOut}>
          {logout.error ? "Logout failed; try again" : "Log out"}
        </Button>
      </MastheadContent>
    </Masthead>
  );
  const sidebar = (
    <PageSidebar isSidebarOpen={isOpen} inert={!isOpen}>
      <PageSidebarBody>
        <Nav aria-label="Pages" onSelect={() => setOpen(wide.matches)}>
          {SECTIONS.filter(({ engine }) => !engine || engines.includes(engine)).map(({ title, pages }) => (
            <NavGroup key={title} title={title}>
              {Object.entries(pages).map(([path, name]) => (
                <NavItem key={path} isActive={path === here}>
                  <Link to={`/${path}`}>{name}</Link>
                </NavItem>
              ))}
            </NavGroup>
          ))}
        </Nav>
      </PageSidebarBody>
    </PageSidebar>
  );
  return (
    <Dialogs>
      <Page
        masthead={masthead}
        sidebar={sidebar}
        isContentFilled
        mainContainerId="main"
        mainTabIndex={0}
        skipToContent={<SkipToContent href="#main">Skip to content</SkipToContent>}
      >
        <Alarms namespaces={session.namespaces} />
        <PlanDrafts user={user} />
        {board ? children : <EmptyState icon={Spinner} titleText="Loading from the hub" headingLevel="h1" />}
      </Page>
    </Dialogs>
  );
}
