import os

import pytest

from cluster import started


def pytest_collection_modifyitems(items):
    for item in items:
        if item.get_closest_marker("long") and not os.environ.get("TEST_LONG"):
            item.add_marker(pytest.mark.skip(reason="part of the sql suite"))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with started(tmp_path_factory.mktemp("node"), 1, "--query-memory-mib", "256") as cluster:
        yield cluster


@pytest.fixture
def own_cluster(tmp_path):
    with started(tmp_path, 1) as cluster:
        yield cluster
