import pytest

from cluster import started


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with started(tmp_path_factory.mktemp("node"), 1, "--query-memory-mib", "256") as cluster:
        yield cluster


@pytest.fixture
def own_cluster(tmp_path):
    with started(tmp_path, 1) as cluster:
        yield cluster
