coord_python_test(Image.IsSmallAndRunsByItself image_test.py)
coord_python_test(ChartAndCompose.RenderAndRefuse chart_test.py)

# The scripts that are run by hand. PythonTests.HaveNoFindings covers the tests.
set(config ${PROJECT_SOURCE_DIR}/jepsen/setup.cfg)
set(scripts "docker kubelet")
add_test(NAME ContainerScripts.HaveNoFindings
         COMMAND sh -c "mypy --config-file=${config} --cache-dir=/dev/null --scripts-are-modules ${scripts} && \
                        flake8 --config=${config} ${scripts}"
         WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(ContainerScripts.HaveNoFindings PROPERTIES LABELS lint)
