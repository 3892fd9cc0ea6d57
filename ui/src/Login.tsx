import { Alert, Bullseye, Button, Card, CardBody, Form, Title } from "@patternfly/react-core";
import { useState } from "react";
import { useSearchParams } from "react-router";
import { answer, api } from "./api/client";
import { useSessionChange } from "./api/session";
import { Field } from "./parts/Field";
import { Failure } from "./parts/Message";

/** By the status code with which the back end refuses a login. */
const REFUSALS: Record<string, string> = {
  401: "The hub rejects the provider's token. Its API server must trust that issuer and client.",
  403: "The provider refused the login, or the login was started in another browser. Try again.",
};

export function Login({ provider }: { provider: string | null }) {
  const [token, setToken] = useState("");
  const [search, setSearch] = useSearchParams();
  const refusal = search.get("login");
  const login = useSessionChange(async () => {
    const session = await answer(api.POST("/session", { body: { token } }));
    if (refusal) setSearch({});
    return session;
  });
  return (
    <Bullseye component="main" className="login">
      <title>Log in · Farshore</title>
      <Card>
        <CardBody>
          <Form
            onSubmit={(event) => {
              event.preventDefault();
              login.mutate();
            }}
          >
            <Title headingLevel="h1">Log in to Farshore</Title>
            {refusal && (
              <Alert
                isInline
                variant="danger"
                component="h2"
                title={
                  (Object.hasOwn(REFUSALS, refusal) && REFUSALS[refusal]) ||
                  "The login provider or the hub is unavailable. See the console's log for the cause. A token works without the provider."
                }
              />
            )}
            {provider && (
              <Button component="a" href="/auth/login">
                Log in with {provider}
              </Button>
            )}
            <Field
              label="Token"
              type="password"
              value={token}
              onChange={setToken}
              help="A bearer token for the hub. Its permissions apply in the console."
            />
            <Failure error={login.error} />
            <Button
              type="submit"
              variant={provider ? "secondary" : "primary"}
              isDisabled={!token}
              isLoading={login.isPending}
            >
              Log in
            </Button>
          </Form>
        </CardBody>
      </Card>
    </Bullseye>
  );
}
