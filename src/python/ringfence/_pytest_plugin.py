"""The fixture of the test kit. pytest loads this file through the package's entry point."""

from collections.abc import Iterator

import pytest

from .testing import Server, ServerError


@pytest.fixture
def ringfence_server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
    """A real Ringfence server for this test. A `Client()` that the test makes connects to it."""
    try:
        server = Server()
    except ServerError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
    with server:
        monkeypatch.setenv("RINGFENCE_ENDPOINTS", server.endpoint)
        for setting in ["CACERT", "CERT", "CERT_KEY", "CREDENTIALS"]:
            monkeypatch.delenv(f"RINGFENCE_{setting}", raising=False)
        yield server
