<?xml version="1.0"?>
<!DOCTYPE module PUBLIC "-//Checkstyle//DTD Checkstyle Configuration 1.3//EN" "configuration_1_3.dtd">
<!-- Checkstyle's rules for client/java and its tests. -->
<module name="Checker">
  <property name="charset" value="UTF-8"/>
  <!-- The Checkstyle of Debian 12 cannot parse a module's descriptor. -->
  <module name="BeforeExecutionExclusionFileFilter"><property name="fileNamePattern" value="module-info"/></module>
  <module name="FileTabCharacter"/>
  <module name="NewlineAtEndOfFile"/>
  <module name="LineLength"><property name="max" value="120"/></module>
  <module name="TreeWalker">
    <module name="AvoidStarImport"/>
    <module name="UnusedImports"/>
    <module name="EmptyCatchBlock"/>
    <module name="EqualsHashCode"/>
    <module name="FallThrough"/>
    <module name="StringLiteralEquality"/>
    <module name="SimplifyBooleanExpression"/>
    <module name="ModifierOrder"/>
    <module name="OneStatementPerLine"/>
    <module name="NeedBraces"><property name="allowSingleLineStatement" value="true"/></module>
    <module name="MethodLength"><property name="max" value="45"/></module>
    <module name="MissingJavadocMethod"/>
    <module name="MissingJavadocType"/>
    <module name="LocalVariableName"/>
    <module name="MemberName"/>
    <module name="MethodName"/>
    <module name="TypeName"/>
  </module>
</module>
