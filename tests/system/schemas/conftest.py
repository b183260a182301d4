import pytest

from support.cluster import Cluster


@pytest.fixture
def cluster():
    with Cluster(settings={"default.replication.factor": 3}) as cluster:
        yield cluster
