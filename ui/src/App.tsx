import { Bullseye, Button, EmptyState, EmptyStateBody, EmptyStateFooter, Spinner } from "@patternfly/react-core";
import { Route, Routes } from "react-router";
import { useSession } from "./api/session";
import { Login } from "./Login";
import { Events } from "./pages/Events";
import { GroupPage, Groups } from "./pages/Groups";
import { Health } from "./pages/Health";
import { NewPlan } from "./pages/NewPlan";
import { OperationPage } from "./pages/Operation";
import { Operations, Tests } from "./pages/Operations";
import { OutagePage } from "./pages/Outage";
import { Overview } from "./pages/Overview";
import { PlanEditor } from "./pages/PlanEditor";
import { PlanPage, Plans } from "./pages/Plans";
import { ApplicationPage, Ramen } from "./pages/Ramen";
import { Replication } from "./pages/Replication";
import { Reports } from "./pages/Reports";
import { RunPage } from "./pages/Run";
import { InstancePage, Testudo } from "./pages/Testudo";
import { VmPage, Vms } from "./pages/Vms";
import { ZonePage, Zones } from "./pages/Zones";
import { Missing } from "./parts/Screen";
import { Shell } from "./Shell";

export function App() {
  const { data: session, error, refetch } = useSession();
  if (!session) {
    return (
      <Bullseye component="main">
        {error ? (
          <EmptyState status="danger" titleText="The console is unreachable" headingLevel="h1">
            <EmptyStateBody>
              If the hub is down too, Testudo's syncs have stopped. Run: <code>kubectl dr status</code>
            </EmptyStateBody>
            <EmptyStateFooter>
              <Button onClick={() => refetch()}>Try again</Button>
            </EmptyStateFooter>
          </EmptyState>
        ) : (
          <Spinner aria-label="Loading" />
        )}
      </Bullseye>
    );
  }
  if (!session.user) return <Login provider={session.provider} />;
  return (
    // Another user, or other namespaces, have another stream.
    <Shell key={[session.user, ...session.namespaces].join()} session={session}>
      <Routes>
        <Route index element={<Overview />} />
        <Route path="zones" element={<Zones />} />
        <Route path="zones/:namespace/:name" element={<ZonePage />} />
        <Route path="vms" element={<Vms />} />
        <Route path="vms/:namespace/:name" element={<VmPage />} />
        <Route path="groups" element={<Groups />} />
        <Route path="groups/:namespace/:name" element={<GroupPage />} />
        <Route path="replication" element={<Replication />} />
        <Route path="operations" element={<Operations />} />
        <Route path="operations/:kind/:namespace/:name" element={<OperationPage />} />
        <Route path="outages/:cluster" element={<OutagePage />} />
        <Route path="tests" element={<Tests />} />
        <Route path="testudo" element={<Testudo />} />
        <Route path="testudo/:namespace/:name" element={<InstancePage />} />
        <Route path="ramen" element={<Ramen />} />
        <Route path="ramen/:namespace/:name" element={<ApplicationPage />} />
        <Route path="plans" element={<Plans />} />
        <Route path="plans/:namespace/:name" element={<PlanPage />} />
        <Route path="plans/new" element={<NewPlan />} />
        <Route path="plans/:namespace/:name/new" element={<PlanEditor isNew />} />
        <Route path="plans/:namespace/:name/edit" element={<PlanEditor />} />
        <Route path="reports" element={<Reports />} />
        <Route path="runs/:namespace/:name" element={<RunPage />} />
        <Route path="events" element={<Events />} />
        <Route path="health" element={<Health />} />
        <Route path="*" element={<Missing what="page" />} />
      </Routes>
    </Shell>
  );
}
